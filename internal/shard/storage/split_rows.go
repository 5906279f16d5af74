package storage

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// half is the part of a pair of buckets that a call concerns.
type half uint8

const (
	bothHalves half = iota
	lowerHalf
	upperHalf
)

// pair is what a bucket stands for while it is being split: both halves in the old view, and its
// own half in the new one. Keys in it are those of the engine without their bucket.
//
// Rows with keys below the cursor are in the bucket of their half. The others are all in lower,
// whichever half they belong to. Once the pair is done, all rows are in their halves.
type pair struct {
	count  uint32 // of buckets, before they are doubled
	lower  shard.BucketID
	half   half
	done   bool
	cursor []byte
	// puts are the keys at or above the cursor that the current command has written. It is needed
	// because a command does not see its own writes.
	puts map[string]struct{}
}

func newPair(st *splitState, view uint8, b shard.BucketID) pair {
	p := pair{count: st.count, lower: b}
	switch {
	case view == st.view:
	// A caller with the old count sees both halves as one bucket.
	case uint32(b) > st.count:
		p.lower, p.half = b-shard.BucketID(st.count), upperHalf
	default:
		p.half = lowerHalf
	}
	return p
}

func (p *pair) upper() shard.BucketID { return p.lower + shard.BucketID(p.count) }

// own is the bucket that the caller named.
func (p *pair) own() shard.BucketID {
	if p.half == upperHalf {
		return p.upper()
	}
	return p.lower
}

// settled reports whether the rows of a key lie in the bucket of their half.
func (p *pair) settled(key []byte) bool { return p.done || bytes.Compare(key, p.cursor) < 0 }

// isUpper reports whether rows of a hash belong to the upper half.
func isUpper(hash, count uint32) bool { return hash/count%2 == 1 }

// mine reports, by its value, whether a row of the lower bucket belongs to the half.
func (p *pair) mine(value []byte) bool {
	if p.half == bothHalves || len(value) < hashLen {
		return true // a damaged row belongs to both halves, so that somebody notices it
	}
	return isUpper(binary.BigEndian.Uint32(value), p.count) == (p.half == upperHalf)
}

func withBucket(b []byte, bucket shard.BucketID, key []byte) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(bucket)), key...)
}

// endWithBucket returns the end of a range: a key, which is excluded, or nil for the end of
// the bucket.
func endWithBucket(bucket shard.BucketID, to []byte) []byte {
	if to == nil {
		return binary.BigEndian.AppendUint32(nil, uint32(bucket)+1)
	}
	return withBucket(nil, bucket, to)
}

// within removes the bucket from the keys of a range. The second one is nil for the end of
// the bucket.
func within(from, to []byte) (_, _ []byte) {
	const n = prefixLen - 1
	end := to[n:]
	if !bytes.Equal(from[:n], to[:n]) {
		end = nil
	}
	return from[n:], end
}

// cut divides a range at the cursor: [from, low) is settled and [high, to) is not. Each part exists
// only if its flag is set.
func (p *pair) cut(from, to []byte) (low []byte, hasLow bool, high []byte, hasHigh bool) {
	if p.done {
		return to, true, nil, false
	}
	low, high = p.cursor, p.cursor
	if to != nil && bytes.Compare(to, low) < 0 {
		low = to
	}
	if bytes.Compare(from, high) > 0 {
		high = from
	}
	return low, bytes.Compare(from, low) < 0, high, to == nil || bytes.Compare(high, to) < 0
}

// isDone reports whether a bucket is split completely, and this is visible to every reader.
func (st *splitState) isDone(view uint8, b shard.BucketID) bool {
	if st.phase != splitting {
		return true
	}
	if uint32(b) > st.count {
		b -= shard.BucketID(st.count)
	}
	return st.done[b].Load()
}

// whole reports whether the rows of a bucket are simply its own range of keys, so that no
// pairReader is needed. done is the result of isDone before the rows were read.
func (st *splitState) whole(view uint8, done bool) bool {
	return st.phase != splitting || done && view != st.view
}

// reader returns a reader that presents the rows of a caller's bucket as if all of them were stored
// there. r reads the moment in question, and done is the result of isDone before that moment.
func (st *splitState) reader(r engine.Reader, view uint8, b shard.BucketID, done bool) (engine.Reader, error) {
	p := newPair(st, view, b)
	if p.done = done; !done {
		// The cursor must be the one of the same moment as the rows. The one in memory may be
		// ahead of them.
		x := rows{r: r}
		value, ok, err := x.Get(SpaceSplit, splitCursorKey(p.lower))
		if err != nil {
			return nil, err
		}
		if ok {
			c, err := decodeSplitCursor(value)
			if err != nil {
				return nil, err
			}
			p.done, p.cursor = c.done, c.key
		}
		if p.half == bothHalves && !p.done && len(p.cursor) == 0 {
			return r, nil // all rows are still in the caller's bucket
		}
	}
	return &pairReader{r: r, p: &p}, nil
}

// aimTx directs a transaction to the rows that its caller's bucket stands for.
func (s *Storage) aimTx(tx *Tx, st *splitState, cmd *engine.Command) error {
	if st == nil {
		return s.viewRefused(s.opts.BucketCount, 0)
	}
	count := st.count
	switch {
	case cmd.View == st.view:
	case cmd.View == st.view+1 && st.phase == splitting:
		count *= 2
	default:
		// The command was on its way when the split ended. Its router has the old bucket_count
		// and must be restarted.
		return s.viewRefused(st.count, st.count/2)
	}
	if cmd.Bucket < 1 || uint32(cmd.Bucket) > count {
		return s.noBucket(cmd.Bucket, count)
	}
	if tx.splitting = st.phase == splitting; !tx.splitting {
		return nil
	}
	// Commands are applied one at a time, so they share one pair and need no allocation.
	p := &s.splits.pair
	*p = newPair(st, cmd.View, cmd.Bucket)
	// The cursor in memory is the right one here: it changes at the position of a step in the log,
	// like the rows that this transaction sees.
	c := s.splits.cursor(p.lower)
	p.done, p.cursor = c.done, c.key
	// In these two cases the rows are a plain range of keys: nothing is split yet, or everything is
	// and the caller wants its half.
	if p.half == bothHalves && !p.done && len(p.cursor) == 0 || p.half != bothHalves && p.done {
		return nil
	}
	tx.pair, tx.r = p, &pairReader{r: tx.tx, p: p}
	return nil
}

// placePut returns the bucket in which a row is to be written.
func (t *Tx) placePut(space Space, hash uint32, key []byte) (shard.BucketID, error) {
	p := t.pair
	up := isUpper(hash, p.count)
	// In the new view a wrong hash would put the row into the other half, where its caller would
	// not find it.
	if p.half != bothHalves && (hash%p.count+1 != uint32(p.lower) || up != (p.half == upperHalf)) {
		return 0, &shard.Error{Code: shard.InvalidArguments, Bucket: t.bucket, Reason: fmt.Sprintf(
			"cannot put a row with hash %#x, which belongs to bucket %d: use the hash of the sharding key", hash, shard.BucketOf(hash, 2*p.count))}
	}
	t.key = append(append(t.key[:0], byte(space)), key...)
	// The cursor has not reached this key, so the row joins the others in the lower bucket. A later
	// step moves it.
	if !p.settled(t.key) {
		if p.half != bothHalves {
			if p.puts == nil {
				p.puts = map[string]struct{}{}
			}
			p.puts[string(t.key)] = struct{}{}
		}
		return p.lower, nil
	}
	if p.half != bothHalves {
		return p.own(), nil
	}
	// In the old view the pair is one bucket, in which a key has one row. If the key had a hash of
	// the other half before, the old row is deleted there.
	to, other := p.lower, p.upper()
	if up {
		to, other = other, to
	}
	t.deleteRow(other, t.key)
	return to, nil
}

func (t *Tx) deleteRow(b shard.BucketID, key []byte) {
	k := t.tx.Delete(prefixLen - 1 + len(key))
	binary.BigEndian.PutUint32(k, uint32(b))
	copy(k[prefixLen-1:], key)
}

// pairDelete deletes a row of a pair.
func (t *Tx) pairDelete(space Space, key []byte) error {
	p := t.pair
	k := append([]byte{byte(space)}, key...)
	switch {
	// A settled key may be in either half. Deleting a row that does not exist is cheaper than
	// looking for it.
	case p.half == bothHalves:
		if p.settled(k) {
			t.deleteRow(p.upper(), k)
		}
		t.deleteRow(p.lower, k)
	case p.settled(k):
		t.deleteRow(p.own(), k)
	default:
		// The row may belong to the other half, whose callers still need it. Only its hash can
		// tell. A row that this very command has written is certainly ours.
		if _, put := p.puts[string(k)]; !put {
			value, ok, err := t.tx.Get(withBucket(nil, p.lower, k))
			if err != nil {
				return err
			}
			if ok && !p.mine(value) {
				return nil // it belongs to the other half
			}
		}
		t.deleteRow(p.lower, k)
	}
	return nil
}

// Rows of one half that have not been split yet are mixed with those of the other, and have to be
// deleted one by one. A single call may examine only this many for a range.
const (
	maxRangeRows  = 4096
	maxRangeBytes = 1 << 20
)

// pairDeleteRange deletes the rows of a range of a pair.
func (t *Tx) pairDeleteRange(fromKey, toKey []byte) error {
	p := t.pair
	from, to := within(fromKey, toKey)
	if to != nil && bytes.Compare(from, to) >= 0 {
		return nil
	}
	if p.half == bothHalves {
		t.tx.DeleteRange(withBucket(nil, p.lower, from), endWithBucket(p.lower, to))
		t.tx.DeleteRange(withBucket(nil, p.upper(), from), endWithBucket(p.upper(), to))
		return nil
	}
	low, hasLow, high, hasHigh := p.cut(from, to)
	if hasLow {
		t.tx.DeleteRange(withBucket(nil, p.own(), from), endWithBucket(p.own(), low))
	}
	if !hasHigh {
		return nil
	}
	var gone [][]byte
	rows, size := 0, 0
	// The rows are only collected here, because a transaction must not write during a scan.
	err := t.tx.Scan(withBucket(nil, p.lower, high), endWithBucket(p.lower, to), false, func(key, value []byte) bool {
		rows++
		size += len(key) + len(value)
		if p.mine(value) {
			gone = append(gone, bytes.Clone(key[prefixLen-1:]))
		}
		return rows <= maxRangeRows && size <= maxRangeBytes
	})
	if err != nil {
		return err
	}
	if rows > maxRangeRows || size > maxRangeBytes {
		// Looking further would hold up all commands behind this one. callWrite has the bucket
		// split first, so the caller soon succeeds.
		return &shard.Error{Code: shard.TransferIsInProgress, Bucket: t.bucket, Reason: "the range is too large to delete until the bucket is split; this bucket will be split next"}
	}
	// The scan does not show what this command itself has written.
	for k := range p.puts {
		if bytes.Compare([]byte(k), high) >= 0 && (to == nil || bytes.Compare([]byte(k), to) < 0) {
			t.deleteRow(p.lower, []byte(k))
		}
	}
	for _, k := range gone {
		t.deleteRow(p.lower, k)
	}
	return nil
}
