package storage

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// The destination's master turns large fresh chunks into tables. The source does not, so a table is never trusted to
// stay within its bucket, and the two replica sets need not have the same engine.
const (
	// tableBytes is roughly the size of a fresh chunk. The destination's other commands wait while one is logged.
	// It is a little less than 1 MiB, so that a chunk fits a pooled buffer of gRPC and a table two messages of Raft.
	tableBytes = 992 << 10
	// Chunks of minTableBytes to maxTableBytes become tables. A larger one is a single row.
	minTableBytes = tableBytes / 4
	maxTableBytes = 4 * tableBytes
)

// chunkCommand returns the command that logs a chunk. The label of fnTable is bucket, transfer, number, rows (varints)
// and sum (8 bytes).
func (s *Storage) chunkCommand(b shard.BucketID, transfer, seq uint64, chunk []byte) (engine.Command, error) {
	// A chunk that cannot be decoded would stop every member if it was logged.
	if !readable(chunk) {
		return engine.Command{}, errors.New("cannot decode a chunk; the source may be running a newer version")
	}
	in := decoder{b: chunk}
	// Only a fresh chunk is sorted and replaces no rows.
	if fresh := in.flag(); !fresh || len(chunk) < minTableBytes || len(chunk) > maxTableBytes {
		return engine.Command{Function: fnChunk, Args: chunkArgs(b, transfer, seq, chunk)}, nil
	}
	var rows, sum uint64
	table, err := s.eng.MakeTable(func(yield func(key, value []byte) bool) {
		key := binary.BigEndian.AppendUint32(nil, uint32(b))
		for len(in.b) > 0 {
			_, name, value := in.chunkRow(true)
			rows, sum = rows+1, sum+rowHash(name, value)
			if key = append(key[:prefixLen-1], name...); !yield(key, value) {
				return
			}
		}
	})
	// The totals travel in the label, so that members can account for the table without reading it.
	totals := binary.BigEndian.AppendUint64(binary.AppendUvarint(nil, rows), sum)
	return engine.Command{Function: fnTable, Args: table, Label: chunkArgs(b, transfer, seq, totals)}, err
}

// applyTable is applyChunk for a chunk that has become a table.
func (s *Storage) applyTable(tx *Tx, label []byte) ([]byte, error) {
	in := decoder{b: label}
	ev, rows, sum := in.chunkEvent(), in.number(), in.fixed64()
	if in.bad || len(in.b) > 0 {
		return nil, errUnreadable
	}
	// Ingesting cannot be undone, so it waits until takeChunk has ruled out a repeated or obsolete chunk.
	return s.takeChunk(tx, ev, func(taken *shard.Progress) error {
		taken.Rows += rows
		taken.Sum += sum
		return tx.tx.Ingest()
	})
}

// receiving returns the RECEIVING buckets in order.
func (t *bucketTable) receiving() (buckets []shard.BucketID) {
	for b, row := range t.special() {
		if row.State == shard.Receiving {
			buckets = append(buckets, b)
		}
	}
	// scanExcept skips these buckets in a single forward pass.
	slices.Sort(buckets)
	return buckets
}
