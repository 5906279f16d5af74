package storage

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

const (
	// maxRefTime limits how long a reference lasts unless it is extended, and maxRefs their number.
	maxRefTime = 5 * time.Minute
	maxRefs    = 10_000
	// moveWait is how long a move waits for the references of its buckets.
	moveWait = 2 * time.Second
)

// Ref asks for a reference, which keeps a bucket on this replica set.
type Ref struct {
	// ID is chosen by the caller, and unique in the cluster.
	ID string
	// Bucket is one of Count buckets. If these are doubled, the reference covers both halves.
	Bucket shard.BucketID
	Count  uint32
	// For is how long the reference lasts, five minutes at most.
	For time.Duration
	// Extend means that the reference must exist already.
	Extend bool
}

// refs lets references and moves of a bucket take turns in the order of their arrival, so that neither can
// starve the other. It exists only in the memory of the master.
type refs struct {
	mu    sync.Mutex
	held  map[string]*heldRef // including those that wait for their turn
	moves map[*moveTurn]bool
}

type heldRef struct {
	Ref
	term   uint64
	since  time.Time
	expiry *time.Timer // nil while it waits
	ended  chan struct{}
}

func (h *heldRef) covers(b shard.BucketID) bool {
	return shard.BucketOf(uint32(b)-1, h.Count) == h.Bucket
}

type moveTurn struct {
	buckets []shard.BucketID
	ended   chan struct{}
}

// beginMove waits for the references of the buckets, and holds back new ones until end is called. It returns
// the buckets that may move, and errors for those that are still referenced after moveWait.
func (r *refs) beginMove(ctx context.Context, buckets []shard.BucketID) (free []shard.BucketID, failed map[shard.BucketID]error, end func()) {
	turn := &moveTurn{buckets, make(chan struct{})}
	r.mu.Lock()
	if r.moves == nil {
		r.moves = map[*moveTurn]bool{}
	}
	// Joining and listing the references happen under one lock, as in take. So of a move and a reference, exactly one
	// sees the other and waits, and they can never wait for each other.
	r.moves[turn] = true
	earlier := slices.Collect(maps.Values(r.held))
	r.mu.Unlock()

	// All buckets share one deadline, because new references to any of them are held back meanwhile.
	ctx, cancel := context.WithTimeout(ctx, moveWait)
	defer cancel()
	failed = map[shard.BucketID]error{}
	for _, b := range buckets {
		if slices.ContainsFunc(earlier, func(h *heldRef) bool { return h.covers(b) && !closedInTime(ctx, h.ended) }) {
			failed[b] = &shard.Error{Code: shard.StorageIsReferenced, Bucket: b, Reason: "retry when the client has released it"}
		} else {
			free = append(free, b)
		}
	}
	return free, failed, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.moves, turn)
		close(turn.ended)
	}
}

// closedInTime waits until ch is closed or ctx ends, and reports whether ch is closed.
func closedInTime(ctx context.Context, ch <-chan struct{}) bool {
	select {
	case <-ch:
	case <-ctx.Done():
	}
	// If both are ready, select picks at random. A closed channel must count even after the deadline.
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// take takes a reference after the moves of its bucket that came earlier. If usable then returns an error,
// the reference is given up.
func (r *refs) take(ctx context.Context, ref Ref, term uint64, usable func() error) (err error) {
	h := &heldRef{Ref: ref, term: term, since: time.Now(), ended: make(chan struct{})}
	r.mu.Lock()
	r.drop(r.held[ref.ID]) // of an attempt whose reply was lost
	if len(r.held) >= maxRefs {
		r.mu.Unlock()
		return &shard.Error{Code: shard.StorageRefAdd, Bucket: ref.Bucket, Reason: fmt.Sprintf("the replica set has %d references; release some", maxRefs)}
	}
	if r.held == nil {
		r.held = map[string]*heldRef{}
	}
	r.held[ref.ID] = h
	earlier := slices.Collect(maps.Keys(r.moves))
	r.mu.Unlock()

	if slices.ContainsFunc(earlier, func(m *moveTurn) bool { return slices.ContainsFunc(m.buckets, h.covers) && !closedInTime(ctx, m.ended) }) {
		err = &shard.Error{Code: shard.StorageRefAdd, Bucket: ref.Bucket, Reason: "the bucket is still moving", Err: ctx.Err()}
	} else {
		// Only now is the answer reliable: earlier moves have ended, and later ones wait for this reference.
		err = usable()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.drop(h)
		return err
	}
	// The time starts after the wait, so that a slow move does not use it up.
	h.expiry = time.AfterFunc(ref.For, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.drop(h)
	})
	return nil
}

// drop ends a reference, unless it is nil or has ended. r.mu must be held.
func (r *refs) drop(h *heldRef) {
	// A repeated request reuses the ID, and a late timer of the first one must not end its successor.
	if h == nil || r.held[h.ID] != h {
		return
	}
	if h.expiry != nil {
		h.expiry.Stop()
	}
	delete(r.held, h.ID)
	close(h.ended)
}

// keep makes a reference last for d from now, or ends it if d is 0. It reports whether the reference has held
// until now. One of an earlier term has not, because the masters in between did not know it.
func (r *refs) keep(id string, term uint64, d time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := r.held[id]
	// If Stop fails, the timer has fired and is waiting for the lock, so the reference cannot be saved.
	held := h != nil && h.term == term && h.expiry != nil && h.expiry.Stop()
	if held && d > 0 {
		h.expiry.Reset(d)
	} else {
		r.drop(h)
	}
	return held
}

// Ref takes or extends a reference on the master. It waits for a move of the bucket that has begun.
// STORAGE_REF_ADD: that took too long, or there are too many references. STORAGE_REF_USE: there is none to extend.
func (s *Storage) Ref(ctx context.Context, ref Ref) error {
	// A reference holds up moves, so one whose caller has died must end by itself.
	if ref.ID == "" || len(ref.ID) > maxNameLength || ref.For <= 0 || ref.For > maxRefTime {
		return &shard.Error{Code: shard.StorageRefAdd, ReplicaSet: s.opts.ReplicaSet, Reason: fmt.Sprintf("an ID of at most %d bytes and a timeout of at most %v are required", maxNameLength, maxRefTime)}
	}
	if ref.Extend {
		return s.keepRef(ctx, ref.ID, ref.For, shard.StorageRefUse)
	}
	if _, _, err := s.aim(ref.Count, ref.Bucket); err != nil {
		return err
	}
	return s.refs.take(ctx, ref, s.eng.Status().Term, func() error {
		if err := cmp.Or(s.checkMaster(ctx, ref.Bucket), s.Fenced()); err != nil {
			return err
		}
		row := s.table.row(ref.Bucket)
		if row.Moving() { // a recovery task has yet to settle the move
			return &shard.Error{Code: shard.TransferIsInProgress, Bucket: ref.Bucket, Destination: row.Peer}
		}
		return row.State.CheckRead(ref.Bucket, row.Peer)
	})
}

// Unref releases a reference. STORAGE_REF_DEL: it has not held until now.
func (s *Storage) Unref(ctx context.Context, id string) error {
	return s.keepRef(ctx, id, 0, shard.StorageRefDelete)
}

func (s *Storage) keepRef(ctx context.Context, id string, d time.Duration, lost shard.Code) error {
	// A deposed master still has the reference in memory, while its successor may have moved the bucket.
	if err := s.checkMaster(ctx, 0); err != nil {
		return err
	}
	if !s.refs.keep(id, s.eng.Status().Term, d) {
		return &shard.Error{Code: lost, ReplicaSet: s.opts.ReplicaSet, Reason: "it has expired, or the master has changed"}
	}
	return nil
}

// LongReferenced returns a test for the buckets whose references have lasted longer than a move would wait. The
// rebalancer chooses others.
func (s *Storage) LongReferenced() func(shard.BucketID) bool {
	s.refs.mu.Lock()
	defer s.refs.mu.Unlock()
	old := slices.DeleteFunc(slices.Collect(maps.Values(s.refs.held)), func(h *heldRef) bool { return time.Since(h.since) < moveWait })
	return func(b shard.BucketID) bool {
		return slices.ContainsFunc(old, func(h *heldRef) bool { return h.covers(b) })
	}
}
