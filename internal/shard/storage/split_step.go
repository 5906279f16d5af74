package storage

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// splitStep advances the cursors of some buckets, within limits. Each number is a varint.
type splitStep struct {
	first shard.BucketID // where to begin
	// buckets, rows and bytes limit what is examined. A bucket costs visitRows besides its own
	// rows. At least one row is always examined.
	buckets, rows, bytes uint64
}

// visitRows is the cost of opening a bucket, in rows.
const visitRows = 16

// The largest limits that a step may have.
const (
	maxStepRows  = 1 << 16
	maxStepBytes = 1 << 26
)

func (st splitStep) encode() []byte {
	b := binary.AppendUvarint(nil, uint64(st.first))
	b = binary.AppendUvarint(b, st.buckets)
	b = binary.AppendUvarint(b, st.rows)
	return binary.AppendUvarint(b, st.bytes)
}

// decodeSplitStepResult returns where a step has ended: the first bucket after its beginning that
// is not split yet, or 0.
func decodeSplitStepResult(b []byte) (next shard.BucketID, err error) {
	in := decoder{b: b}
	n := in.number()
	return shard.BucketID(n), in.end(fnSplitStep)
}

// applySplitStep applies a step. It reads no more than its limits allow, because all other commands
// wait meanwhile.
func (s *Storage) applySplitStep(tx *Tx, args []byte) ([]byte, error) {
	in := decoder{b: args}
	step := splitStep{shard.BucketID(in.number()), in.number(), in.number(), in.number()}
	if in.bad || len(in.b) > 0 {
		return nil, errUnreadable
	}
	if step.first < 1 || step.buckets == 0 || step.rows == 0 || step.rows > maxStepRows || step.bytes == 0 || step.bytes > maxStepBytes {
		return nil, invalid(fnSplitStep, "invalid limits")
	}
	// What the previous step has moved becomes visible here, so readers can now be told which
	// buckets are split.
	if err := tx.tx.Flush(); err != nil {
		return nil, err
	}
	s.publishSplit()
	st := s.splits.state.Load()
	if st == nil || st.phase != splitting {
		return nil, &shard.Error{Code: shard.SplitIsInProgress, ReplicaSet: s.opts.ReplicaSet, Reason: "bucket_count is not being doubled"}
	}
	// The first bucket that is not split follows from the rows, so a step that is repeated, or
	// comes from a new master, continues where the last one stopped.
	changed := map[shard.BucketID]*splitCursor{}
	b := s.unsplit(st, step.first)
	for used := uint64(0); b != 0 && step.buckets > 0 && used < step.rows && step.bytes > 0; step.buckets-- {
		c, rows, size, err := s.splitOn(tx, st, b, max(step.rows-used, visitRows+1)-visitRows, step.bytes)
		if err != nil {
			return nil, err
		}
		changed[b] = c
		// Thousands of empty buckets would otherwise pass as no work at all.
		used += rows + visitRows
		step.bytes -= min(size, step.bytes)
		if c.done {
			b = s.unsplit(st, b+1)
		}
	}
	for b, c := range changed {
		if err := tx.Put(SpaceSplit, 0, splitCursorKey(b), c.encode()); err != nil {
			return nil, err
		}
	}
	// Nothing can fail from here on. The buckets are announced to readers only by the next step:
	// their rows are not visible yet.
	for b, c := range changed {
		s.splits.setCursor(b, c)
		if c.done {
			s.splits.finished = append(s.splits.finished, b)
		}
	}
	return binary.AppendUvarint(nil, uint64(b)), nil
}

// splitOn advances the cursor of one bucket, and moves the rows that it passes to their halves.
func (s *Storage) splitOn(tx *Tx, st *splitState, b shard.BucketID, maxRows, maxBytes uint64) (_ *splitCursor, rows, size uint64, err error) {
	c := *s.splits.cursor(b)
	upper := b + shard.BucketID(st.count)
	var moved []aheadRow
	var stop, bad = []byte(nil), error(nil)
	err = tx.tx.Scan(withBucket(nil, b, c.key), endWithBucket(b, nil), false, func(key, value []byte) bool {
		// One row is examined in any case; otherwise a row above the limit would stop the
		// splitting forever.
		if rows > 0 && (rows >= maxRows || size >= maxBytes) {
			stop = bytes.Clone(key[prefixLen-1:])
			return false
		}
		hash, _, err := splitValue(value)
		if err != nil {
			bad = fmt.Errorf("row %x: %w", key, err)
			return false
		}
		rows++
		size += uint64(len(key) + len(value))
		// Such a row was written with a wrong hash. It is counted, so that FinishSplit can warn
		// that callers with the new count may not find it.
		if hash%st.count+1 != uint32(b) {
			c.misplaced++
		}
		// Rows are collected and moved after the scan, because a transaction must not write
		// during a scan.
		if isUpper(hash, st.count) || Space(key[prefixLen-1]) == spaceInherited {
			c.moved++
			c.bytes += uint64(len(key) + len(value))
			moved = append(moved, aheadRow{bytes.Clone(key[prefixLen-1:]), bytes.Clone(value)})
		}
		return true
	})
	if err == nil {
		err = bad
	}
	if err != nil {
		return nil, 0, 0, err
	}
	// Every member moves its own copy of the rows. So splitting sends nothing over the network but
	// these small commands.
	for _, row := range moved {
		k, v := tx.tx.Put(prefixLen-1+len(row.key), len(row.value))
		binary.BigEndian.PutUint32(k, uint32(upper))
		copy(k[prefixLen-1:], row.key)
		copy(v, row.value)
		// Both halves keep an inherited row. The copy needs a hash of its own bucket, or the next split would count it
		// as misplaced.
		if Space(row.key[0]) == spaceInherited {
			binary.BigEndian.PutUint32(v, inheritedHash(upper))
		} else {
			tx.deleteRow(b, row.key)
		}
	}
	c.seen += rows
	c.key, c.done = stop, stop == nil
	return &c, rows, size, nil
}
