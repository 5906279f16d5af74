package storage

import (
	"context"
	"encoding/binary"
	"fmt"
	"strconv"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

const (
	// fnLevel raises the feature level; args: the level (varint). It is a function of its own, so that a member which does
	// not support the level stops here, before it meets anything else that it does not know.
	fnLevel = "_replicaset.level"
	// metaLevel is the name of the level in the metadata.
	metaLevel = "level"
)

func (m machine) Level() feature.Level { return parseLevel(m.s.metadata.get(metaLevel)) }

func parseLevel(text string) feature.Level {
	level, _ := strconv.ParseUint(text, 10, 32) // 0 if none is recorded
	return feature.Level(level)
}

// Level returns the feature level that the rows of this member record.
func (s *Storage) Level() feature.Level { return max(machine{s}.Level(), feature.Base) }

// storedLevel returns the feature level that r records. For a command that is the level at its place in the log, on every member and in
// every replay.
func storedLevel(r engine.Reader) (feature.Level, error) {
	x := rows{r: r}
	text, _, err := x.Get(SpaceMetadata, []byte(metaLevel))
	return max(parseLevel(string(text)), feature.Base), err
}

// RaiseLevel records a feature level for the replica set, unless it has a higher one. There is no way back.
func (s *Storage) RaiseLevel(ctx context.Context, to feature.Level) error {
	args := binary.AppendUvarint(nil, uint64(to))
	if _, err := decodeLevel(args); err != nil {
		return &shard.Error{Code: shard.InvalidArguments, ReplicaSet: s.opts.ReplicaSet, Err: err}
	}
	_, err := s.system(ctx, fnLevel, args)
	return err
}

func decodeLevel(args []byte) (feature.Level, error) {
	in := decoder{b: args}
	level := in.number()
	if in.bad || len(in.b) > 0 {
		return 0, errUnreadable
	}
	return feature.Level(level), knownLevel(level)
}

func knownLevel(level uint64) error {
	if level > uint64(feature.Newest) {
		return fmt.Errorf("feature level %d is above this program's %d", level, feature.Newest)
	}
	return nil
}

func (s *Storage) applyLevel(tx *Tx, cmd *engine.Command) error {
	to, err := decodeLevel(cmd.Args)
	if err != nil {
		return unknownCommand(cmd, err)
	}
	if to <= s.Level() {
		return nil
	}
	return s.applyMetadata(tx, appendText(appendText(nil, metaLevel), strconv.Itoa(int(to))))
}

// Row is a row that ScanAll has found. Key and Value are valid only during the call that gets them.
type Row struct {
	Bucket     shard.BucketID
	Hash       uint32
	Key, Value []byte
}

// ScanAll calls fn with the rows of a space in all buckets of r, whatever their states, until fn returns false.
func ScanAll(r engine.Reader, space Space, fn func(Row) bool) error {
	// Most buckets are empty, so each scan goes on to the next row there is, and ends if that is in another space.
	for from := appendKey(nil, 1, space, nil); from != nil; {
		begin := from
		from = nil
		err := r.Scan(begin, []byte{0xff}, false, func(key, value []byte) bool {
			bucket := shard.BucketID(binary.BigEndian.Uint32(key))
			switch found := Space(key[prefixLen-1]); {
			case found < space:
				from = appendKey(nil, bucket, space, nil)
			case found > space:
				from = appendKey(nil, bucket+1, space, nil)
			default:
				hash, value, err := splitValue(value)
				return err != nil || fn(Row{bucket, hash, key[prefixLen:], value}) // a damaged row is for a repair
			}
			return false
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// ScanAll is the function of that name on the present rows of this member.
func (s *Storage) ScanAll(ctx context.Context, space Space, fn func(Row) bool) error {
	return s.eng.View(ctx, func(r engine.Reader) error { return ScanAll(r, space, fn) })
}
