package storage

import (
	"context"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// maxRefTime limits how long a reference lasts, whatever its deadline says. maxRefs limits
// their number.
const (
	maxRefTime = 5 * time.Minute
	maxRefs    = 10_000
)

// refs are references of calls over all buckets. While there is one, no move begins. A move that
// has already begun continues, and the reference waits for it. While a reference waits, no move
// begins either; otherwise a steady flow of moves could keep such calls out forever. A reference
// ends with its deadline at the latest, so a caller that has died does not hold up moves for long.
type refs struct {
	mu      sync.Mutex
	held    map[string]time.Time
	waiting int
	moves   int
	idle    chan struct{} // closed when the last move ends
}

func (r *refs) expire(now time.Time) {
	// There is no timer for references. Each function that needs to know them removes the expired
	// ones first.
	for id, deadline := range r.held {
		if now.After(deadline) {
			delete(r.held, id)
		}
	}
}

// beginMove registers a move until end is called, or refuses it.
func (r *refs) beginMove() (end func(), err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expire(time.Now())
	// Moves do not wait for references: their caller, usually the rebalancer, tries again.
	if n := len(r.held) + r.waiting; n > 0 {
		return nil, &shard.Error{Code: shard.StorageIsReferenced, Reason: "calls on all buckets are in progress; retry"}
	}
	if r.moves == 0 {
		r.idle = make(chan struct{})
	}
	r.moves++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.moves--; r.moves == 0 {
			close(r.idle)
		}
	}, nil
}

// Ref takes a reference, or extends it, until the deadline, but for five minutes at most. As long
// as it lasts, no move to or from this replica set begins. Ref waits for moves that have already
// begun. STORAGE_REF_ADD: that took too long, or there are too many references.
func (s *Storage) Ref(ctx context.Context, id string, deadline time.Time) error {
	if err := s.Fenced(); err != nil {
		return err
	}
	r := &s.refs
	if latest := time.Now().Add(maxRefTime); deadline.After(latest) {
		deadline = latest
	}
	// A reference that ends while it is being waited for is useless.
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.held == nil {
		r.held = map[string]time.Time{}
	}
	r.expire(time.Now())
	// Extending a reference must always be possible: its call is already running.
	if _, ok := r.held[id]; !ok && len(r.held)+r.waiting >= maxRefs {
		return &shard.Error{Code: shard.StorageRefAdd, ReplicaSet: s.opts.ReplicaSet, Reason: "too many references"}
	}
	// From here on no new move begins, so the loop ends when the present ones have.
	r.waiting++
	defer func() { r.waiting-- }()
	for r.moves > 0 {
		idle := r.idle
		r.mu.Unlock()
		select {
		case <-idle:
			r.mu.Lock()
		case <-ctx.Done():
			r.mu.Lock()
			return &shard.Error{Code: shard.StorageRefAdd, ReplicaSet: s.opts.ReplicaSet, Reason: "buckets are still moving", Err: ctx.Err()}
		}
	}
	if err := ctx.Err(); err != nil {
		return &shard.Error{Code: shard.StorageRefAdd, ReplicaSet: s.opts.ReplicaSet, Err: err}
	}
	r.held[id] = deadline
	return nil
}

// CheckRef returns nil as long as the reference exists, otherwise STORAGE_REF_USE.
func (s *Storage) CheckRef(id string) error {
	s.refs.mu.Lock()
	defer s.refs.mu.Unlock()
	return s.findRef(id, shard.StorageRefUse)
}

// Unref releases a reference; STORAGE_REF_DEL if there is none.
func (s *Storage) Unref(_ context.Context, id string) error {
	s.refs.mu.Lock()
	defer s.refs.mu.Unlock()
	err := s.findRef(id, shard.StorageRefDelete)
	delete(s.refs.held, id)
	return err
}

// findRef returns nil if there is a reference. The lock of refs must be held.
func (s *Storage) findRef(id string, code shard.Code) error {
	s.refs.expire(time.Now())
	if _, ok := s.refs.held[id]; ok {
		return nil
	}
	return &shard.Error{Code: code, ReplicaSet: s.opts.ReplicaSet, Reason: "there is no reference " + id + ", or it has expired"}
}
