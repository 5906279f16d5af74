package keys

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// useSpace has the last use of each key. It is apart from the keys, so that a use does not make
	// every node rewrite its file.
	useSpace = keyspace.APIKeyUses
	useBytes = 1 + 8 + 16
	// storeUsesEvery is how often a node stores uses, which makes it their precision too.
	storeUsesEvery = 10 * time.Second
)

// Used notes that a key was used just now. It neither waits nor, for a busy key, allocates.
func (s *Service) Used(id string, from netip.Addr) {
	if _, noted := s.uses.Load(id); !noted {
		address := from.As16()
		s.uses.Store(id, append(binary.BigEndian.AppendUint64([]byte{version}, uint64(s.opts.Clock.Now().Unix())), address[:]...))
	}
}

func (s *Service) keepStoringUses(ctx context.Context) {
	for {
		if !pace.Sleep(ctx, storeUsesEvery) {
			return
		}
		if err := s.StoreUses(ctx); err != nil {
			s.opts.Logger.Debug("cannot record when API keys were last used; will retry", "err", err)
		}
	}
}

// StoreUses writes the uses that this node has noted to the store.
func (s *Service) StoreUses(ctx context.Context) error {
	args := []byte{version}
	var ids []any
	for id, row := range s.uses.Range {
		args = append(append(args, id.(string)...), row.([]byte)...)
		ids = append(ids, id)
	}
	if ids == nil {
		return nil
	}
	if err := s.call(ctx, fnUse, args); err != nil {
		return err
	}
	for _, id := range ids {
		s.uses.Delete(id)
	}
	return nil
}

// use keeps the latest use of each key, and forgets those of revoked keys. Its arguments are
// version | any number of (id | row).
func use(tx *storage.Tx, args []byte) ([]byte, error) {
	if len(args)%(idBytes+useBytes) != 1 {
		return nil, errors.New("access: the arguments have a wrong length")
	}
	exists := map[string]bool{}
	if err := tx.Scan(space, nil, nil, false, func(id, _ []byte) bool { exists[string(id)] = true; return true }); err != nil {
		return nil, err
	}
	before, err := readUses(tx.Scan)
	if err != nil {
		return nil, err
	}
	for _, id := range slices.Sorted(maps.Keys(before)) {
		if !exists[id] {
			err = errors.Join(err, tx.Delete(useSpace, []byte(id)))
		}
	}
	for item := range slices.Chunk(args[1:], idBytes+useBytes) {
		// Rows sort by their time.
		if id, row := item[:idBytes], item[idBytes:]; exists[string(id)] && bytes.Compare(row, before[string(id)]) > 0 {
			err = errors.Join(err, tx.Put(useSpace, hash, id, row))
		}
	}
	return nil, err
}

// readUses returns the rows of uses by the IDs of their keys.
func readUses(scan func(shard.Space, []byte, []byte, bool, func(id, row []byte) bool) error) (map[string][]byte, error) {
	rows := map[string][]byte{}
	return rows, scan(useSpace, nil, nil, false, func(id, row []byte) bool { rows[string(id)] = bytes.Clone(row); return true })
}

// addUses fills in the last use of keys, from the store and from this node's notes.
func (s *Service) addUses(ctx context.Context, all []*v1.AccessKey) error {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	// The notes come first, because they vanish once they are stored.
	noted := maps.Collect(s.uses.Range)
	return s.opts.Router.View(ctx, s.bucket(), router.CallRW, func(v *storage.View) error {
		rows, err := readUses(v.Scan)
		for _, k := range all {
			row := rows[k.GetId()]
			if own, _ := noted[k.GetId()].([]byte); bytes.Compare(own, row) > 0 {
				row = own
			}
			if len(row) == useBytes && row[0] == version {
				k.LastUseTime = &timestamppb.Timestamp{Seconds: int64(binary.BigEndian.Uint64(row[1:]))}
				k.LastUseAddress = netip.AddrFrom16([16]byte(row[9:])).Unmap().String()
			}
		}
		return err
	})
}
