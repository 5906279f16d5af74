package storage

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// slot holds a bucket's state in its lowest byte and, above it, a number that grows with every
// change. Readers compare whole slots, so they also notice a bucket that has left and returned to
// the same state in the meantime; see Storage.viewAny.
type slot uint64

func (s slot) state() shard.State { return shard.State(s & 0xff) }

func (s slot) with(state shard.State) slot { return (s>>8+1)<<8 | slot(state) }

// bucketTable is the space _bucket in memory. Only the goroutine that applies commands changes it.
// Calls read the state of their bucket from slots without a lock.
type bucketTable struct {
	slots atomic.Pointer[[]atomic.Uint64] // by bucket id; 0 is unused

	mu sync.Mutex
	// rows has the buckets of which more than the state is known: those that move,
	// or have ever moved.
	rows  map[shard.BucketID]shard.Row
	count [shard.Garbage + 1]int
	// changed is closed at the next change.
	changed chan struct{}
}

func newBucketTable(n uint32) *bucketTable {
	t := &bucketTable{rows: map[shard.BucketID]shard.Row{}, changed: make(chan struct{})}
	slots := make([]atomic.Uint64, n+1)
	t.slots.Store(&slots)
	t.count[shard.Absent] = int(n)
	return t
}

// load returns the slot of a bucket. One that is not in the table is ABSENT.
func (t *bucketTable) load(b shard.BucketID) slot {
	if slots := *t.slots.Load(); int(b) < len(slots) {
		return slot(slots[b].Load())
	}
	return slot(shard.Absent)
}

// row returns the whole row of a bucket.
func (t *bucketTable) row(b shard.BucketID) shard.Row {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.rowLocked(b)
}

func (t *bucketTable) rowLocked(b shard.BucketID) shard.Row {
	if r, ok := t.rows[b]; ok {
		return r
	}
	return shard.Row{State: t.load(b).state()}
}

// special returns the rows that contain more than a state: those of buckets that move, or
// have moved.
func (t *bucketTable) special() map[shard.BucketID]shard.Row {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.rows)
}

func (t *bucketTable) destination(b shard.BucketID) string { return t.row(b).Peer }

// change returns a channel that is closed at the next change of any bucket.
func (t *bucketTable) change() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changed
}

func (t *bucketTable) set(b shard.BucketID, r shard.Row) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.setLocked(b, r)
	t.tellLocked()
}

func (t *bucketTable) tellLocked() {
	close(t.changed)
	t.changed = make(chan struct{})
}

func (t *bucketTable) setLocked(b shard.BucketID, r shard.Row) {
	old := t.load(b)
	t.count[old.state()]--
	t.count[r.State]++
	// Most buckets have never moved, and their state says everything, so they need no entry.
	if r == (shard.Row{State: r.State}) {
		delete(t.rows, b)
	} else {
		t.rows[b] = r
	}
	(*t.slots.Load())[b].Store(uint64(old.with(r.State)))
}

// setAll changes the rows of some buckets at once.
func (t *bucketTable) setAll(rows map[shard.BucketID]shard.Row) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for b, r := range rows {
		t.setLocked(b, r)
	}
	// Watchers are notified once, after the last row, so that they never see half of a command.
	t.tellLocked()
}

func (t *bucketTable) has(b shard.BucketID) bool { return b >= 1 && int(b) < len(*t.slots.Load()) }

// grow makes room for n buckets. A member may find more buckets in its log or rows than it is
// configured with: it may have missed a doubling of bucket_count.
func (t *bucketTable) grow(n uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.growLocked(n)
}

func (t *bucketTable) growLocked(n uint32) {
	old := *t.slots.Load()
	if int(n) < len(old) {
		return
	}
	// Readers may still use the old slice, so it is copied and not extended. No change can get lost
	// between the copy and the swap, because changes need t.mu too.
	slots := make([]atomic.Uint64, n+1)
	for b := range old {
		slots[b].Store(old[b].Load())
	}
	t.count[shard.Absent] += len(slots) - len(old)
	t.slots.Store(&slots)
}

// upperRanges returns ranges that give each bucket above count the state of its lower half.
func (t *bucketTable) upperRanges(count uint32) (ranges []byte) {
	// Neighbours in the same state share a range. That keeps the row small: usually it has one
	// range, whatever the number of buckets.
	last := shard.Absent
	for b := shard.BucketID(1); uint32(b) <= count; b++ {
		state := t.load(b).state()
		upper := b + shard.BucketID(count)
		switch {
		case state == shard.Absent:
		case state == last:
			binary.BigEndian.PutUint32(ranges[len(ranges)-rangeSize+4:], uint32(upper))
		default:
			ranges = appendRange(ranges, upper, upper, state)
		}
		last = state
	}
	return ranges
}

// split adds the buckets above count, each in the state of its lower half.
func (t *bucketTable) split(count uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.growLocked(2 * count)
	for b := shard.BucketID(1); uint32(b) <= count; b++ {
		// An upper bucket has never moved, so it takes over the state and not the transfer number.
		t.setLocked(b+shard.BucketID(count), shard.Row{State: t.load(b).state()})
	}
	t.tellLocked()
}

// read replaces the table with the rows of r.
func (t *bucketTable) read(r engine.Reader) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.tellLocked()
	// The rows may be those of another member, so a bucket without a row is ABSENT now,
	// whatever it was before.
	t.rows = map[shard.BucketID]shard.Row{}
	for b := 1; b < len(*t.slots.Load()); b++ {
		t.setLocked(shard.BucketID(b), shard.Row{})
	}
	x := rows{r: r}
	var bad error
	fail := func(key []byte, why string) bool {
		bad = &shard.Error{Code: shard.BucketIsCorrupted, Reason: fmt.Sprintf("row %x of _bucket: %s", key, why)}
		return false
	}
	// The key of the ranges sorts before those of single buckets, whose rows therefore
	// override the ranges.
	err := x.Scan(SpaceBucket, nil, nil, false, func(key, value []byte) bool {
		switch {
		case len(key) == 1 && key[0] == rangesRow:
			if len(value) < 1 || value[0] != rangesVersion {
				return fail(key, "unknown format version")
			}
			for value = value[1:]; len(value) >= rangeSize; value = value[rangeSize:] {
				first, last, state := decodeRange(value)
				if first < 1 || last < first || last > maxBucketCount || !state.Valid() {
					return fail(key, "invalid range")
				}
				// bucket_count may have been doubled since this member was configured, so its own
				// count is no reason to refuse a bucket. Storage.openCount checks the count later.
				t.growLocked(uint32(last))
				for b := first; b <= last; b++ {
					t.setLocked(b, shard.Row{State: state})
				}
			}
		case len(key) == 5 && key[0] == bucketRow:
			b := shard.BucketID(binary.BigEndian.Uint32(key[1:]))
			row, err := decodeRow(value)
			if err != nil {
				return fail(key, err.Error())
			}
			if b < 1 || b > maxBucketCount {
				return fail(key, "there is no such bucket")
			}
			t.growLocked(uint32(b))
			t.setLocked(b, row)
		default:
			return fail(key, "unknown key")
		}
		return true
	})
	if err == nil {
		err = bad
	}
	return err
}

// System functions, on bucket 0. Their arguments have no version, so their meaning never changes; a
// new meaning gets a new name. Members may run different versions of the program, and one that does
// not know a function or cannot decode its arguments stops.
const (
	fnBootstrap = "_bucket.bootstrap" // args: ranges
	fnSetState  = "_bucket.set"       // args: bucket (4 bytes, big endian), state (1 byte), destination
	fnStep      = "_bucket.step"      // args: see move_steps.go
	fnChunk     = "_bucket.chunk"     // args: see chunk.go
	fnTable     = "_bucket.table"     // args: a table; see chunk_table.go
	fnMetadata  = "_replicaset.set"   // args: see metadata.go
	fnNothing   = "_nothing"          // does nothing, so its completion shows that all earlier commands are visible; args: none, or see compare_rows.go
)

// room checks that a bucket named by a command can exist, and makes room for it in the table. It
// must not use the bucket_count with which this member is configured: other members may be
// configured differently, and all must reach the same result. The member that proposed the command
// has already checked it against its own.
func (s *Storage) room(b shard.BucketID) error {
	limit := uint32(maxBucketCount)
	if st := s.splits.logged(); st != nil {
		limit = st.limit()
	}
	if b < 1 || uint32(b) > limit {
		return s.noBucket(b, limit)
	}
	if !s.table.has(b) {
		s.table.grow(uint32(b))
	}
	return nil
}

// applySystem carries out one of the systemFunctions. Each function changes the state in memory only after
// everything that can fail, and after Flush has made the rows of earlier commands visible: a
// reader that finds the new state must also find the rows that belong to it.
func (s *Storage) applySystem(etx engine.Tx, cmd *engine.Command) ([]byte, error) {
	tx := &s.tx
	// System functions name their buckets themselves. The capture and the pair of the last call
	// must not apply to them.
	tx.tx, tx.r, tx.bucket, tx.time, tx.capture, tx.pair, tx.written = etx, etx, 0, cmd.Time, nil, nil, 0
	switch cmd.Function {
	case fnBootstrap:
		return nil, s.applyBootstrap(tx, cmd.Args)
	case fnSetState:
		return nil, s.applySetState(tx, cmd.Args)
	case fnStep:
		return s.applySteps(tx, cmd.Args)
	case fnChunk:
		return s.applyChunk(tx, cmd.Args)
	case fnTable:
		return s.applyTable(tx, cmd.Label)
	case fnMetadata:
		return nil, s.applyMetadata(tx, cmd.Args)
	case fnLevel:
		return nil, s.applyLevel(tx, cmd)
	case fnNothing:
		// Older versions ignore the arguments of fnNothing, so row comparisons can use it.
		if len(cmd.Args) > 0 {
			s.looks.begin(etx, cmd, s.table.receiving())
		}
		return nil, nil
	case fnSetCall:
		return s.applySetCall(etx, cmd)
	case fnSplitPhase:
		return nil, s.applySplitPhase(tx, cmd.Args)
	case fnSplitStep:
		return s.applySplitStep(tx, cmd.Args)
	}
	return nil, unknownCommand(cmd, errNoFunction)
}

func (s *Storage) applyBootstrap(tx *Tx, args []byte) error {
	if len(args) == 0 || len(args)%rangeSize != 0 {
		return errUnreadable
	}
	// All ranges are checked before anything is written, so that a refused command changes nothing.
	for a := args; len(a) > 0; a = a[rangeSize:] {
		first, last, state := decodeRange(a)
		if first > last || s.room(first) != nil || s.room(last) != nil || !shard.Absent.CanBecome(state) {
			return &shard.Error{Code: shard.InvalidArguments, Reason: fmt.Sprintf("buckets %d to %d cannot be made %v", first, last, state)}
		}
	}
	// Any row means that this replica set has had buckets before, even if all of them have left.
	// Creating them again would give buckets that now live elsewhere a second owner.
	empty := true
	if err := tx.Scan(SpaceBucket, nil, nil, false, func(key, _ []byte) bool { empty = false; return false }); err != nil {
		return err
	}
	if !empty {
		return &shard.Error{Code: shard.NonEmpty, ReplicaSet: s.opts.ReplicaSet}
	}
	if err := tx.Put(SpaceBucket, 0, []byte{rangesRow}, append([]byte{rangesVersion}, args...)); err != nil {
		return err
	}
	if err := tx.tx.Flush(); err != nil {
		return err
	}
	// The lock is held over all buckets, so that nobody counts or announces half of them.
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	for a := args; len(a) > 0; a = a[rangeSize:] {
		first, last, state := decodeRange(a)
		for b := first; b <= last; b++ {
			s.table.setLocked(b, shard.Row{State: state})
		}
	}
	s.table.tellLocked()
	return nil
}

func (s *Storage) applySetState(tx *Tx, args []byte) error {
	if len(args) < 5 {
		return errUnreadable
	}
	b, state, destination := shard.BucketID(binary.BigEndian.Uint32(args)), shard.State(args[4]), string(args[5:])
	if !state.Valid() {
		return errUnreadable
	}
	if err := s.room(b); err != nil {
		return err
	}
	// The table follows from the rows alone, so every member decides by the same state.
	was := s.table.row(b)
	if !was.State.CanBecome(state) {
		return &shard.Error{Code: shard.BucketInvalidUpdate, Bucket: b, ReplicaSet: s.opts.ReplicaSet, Reason: fmt.Sprintf("from %v to %v", was.State, state)}
	}
	if st := s.splits.state.Load(); st != nil && st.phase != splitSteady {
		return &shard.Error{Code: shard.SplitIsInProgress, Bucket: b, ReplicaSet: s.opts.ReplicaSet, Reason: "buckets cannot change state while bucket_count is being doubled"}
	}
	// The number of the last transfer is kept: it must never fall, or late messages of an old
	// transfer would be taken for those of a new one.
	row := shard.Row{State: state, Peer: destination, Transfer: was.Transfer}
	if err := putRow(tx, b, row); err != nil {
		return err
	}
	if err := tx.tx.Flush(); err != nil {
		return err
	}
	s.table.set(b, row)
	return nil
}

// system proposes a system function and waits for its outcome.
func (s *Storage) system(ctx context.Context, fn string, args []byte) ([]byte, error) {
	// A proposal cannot be withdrawn, so this is the last chance to fail with the certainty that nothing was done.
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return wait(ctx, func(done func([]byte, error)) {
		s.submit(engine.Command{Function: fn, Args: args}, done)
	})
}

// Bootstrap makes all buckets ACTIVE here, in one command. This happens once in the life of a
// cluster; afterwards the error is NON_EMPTY.
func (s *Storage) Bootstrap(ctx context.Context) error {
	_, err := s.system(ctx, fnBootstrap, appendRange(nil, 1, shard.BucketID(s.opts.BucketCount), shard.Active))
	return err
}

// SetBucketState puts a bucket into another state, outside of any move. destination says where a
// SENT bucket went, and is empty otherwise. BUCKET_INVALID_UPDATE means that the new state cannot
// follow the current one.
func (s *Storage) SetBucketState(ctx context.Context, b shard.BucketID, state shard.State, destination string) error {
	if err := s.checkBucket(b); err != nil {
		return err
	}
	// A command with an unknown state would stop every member, so it must not be logged.
	if !state.Valid() {
		return &shard.Error{Code: shard.BucketInvalidUpdate, Bucket: b, ReplicaSet: s.opts.ReplicaSet, Reason: "to " + state.String()}
	}
	args := binary.BigEndian.AppendUint32(nil, uint32(b))
	_, err := s.system(ctx, fnSetState, append(append(args, byte(state)), destination...))
	return err
}

// BucketState returns the state of a bucket here and, for a SENT one, where it went. The buckets of a
// fenced replica set are reported as RECEIVING, so that routers prefer any owner, and otherwise wait.
func (s *Storage) BucketState(b shard.BucketID) (shard.State, string) {
	if !s.table.has(b) {
		return shard.Absent, ""
	}
	fenced := s.fence.Load() != nil // before the row, which may be stale until the fence is lifted
	r := s.table.row(b)
	if fenced && r.Owns() {
		return shard.Receiving, ""
	}
	return r.State, r.Peer
}

// BucketRow returns the row of a bucket, as this replica knows it.
func (s *Storage) BucketRow(b shard.BucketID) shard.Row {
	if !s.table.has(b) {
		return shard.Row{}
	}
	return s.table.row(b)
}

// Changed returns a channel that is closed at the next change of any bucket's row.
func (s *Storage) Changed() <-chan struct{} { return s.table.change() }

// BucketCounts returns how many buckets are in each state here.
func (s *Storage) BucketCounts() map[shard.State]int { return s.bucketCounts(s.opts.BucketCount) }

// bucketCounts is BucketCounts for callers with another bucket_count.
func (s *Storage) bucketCounts(count uint32) map[shard.State]int {
	parts := 1
	if st := s.splits.state.Load(); st != nil && st.phase == splitting && count == st.count {
		parts = 2 // both halves of a bucket are in the table, in the same state
	}
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	counts := make(map[shard.State]int, len(s.table.count))
	for state, n := range s.table.count {
		if n > 0 {
			counts[shard.State(state)] = n / parts
		}
	}
	return counts
}
