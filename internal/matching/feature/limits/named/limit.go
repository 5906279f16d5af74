package named

import (
	"context"
	"sync"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/arbiter"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/limitrow"
)

// name identifies a limit. queue is set instead of limit for a queue's own breaker, which has no row.
type name struct{ namespace, limit, queue string }

// limit is one that is in memory. Once a write has failed, memory may be ahead of the store or behind it, so it is loaded anew.
type limit struct {
	name
	// writing is held while the row is read or written, and guards it.
	writing background.Lock
	row     limitrow.Row

	mu     sync.Mutex
	loaded bool
	// awaited says that a partition has asked for it.
	awaited bool
	// public is the limit without its status. It and arbiter are nil if the limit does not exist.
	public  *v1.Limit
	arbiter *arbiter.Arbiter
	// changes counts what has to be stored, and stored is up to which of these it has been.
	changes, stored uint64
	usedAt          int64 // monotonic clock
	failure         error
}

func (svc *Service) table(l *limit) limitrow.Table {
	return limitrow.Table{Store: svc.Queues, Namespace: l.namespace}
}

// get returns a limit that has been loaded, even if it does not exist.
func (svc *Service) get(ctx context.Context, n name) (*limit, error) {
	if !svc.Owns(limitrow.Home(n.namespace)) {
		return nil, background.ErrNotOwned
	}
	l := svc.enter(n)
	l.mu.Lock()
	loaded := l.loaded
	l.usedAt = svc.Monotonic()
	l.mu.Unlock()
	if loaded {
		return l, nil
	}
	return l, l.writing.Do(ctx, func() error { return svc.load(ctx, l) })
}

func (svc *Service) load(ctx context.Context, l *limit) (err error) {
	l.mu.Lock()
	loaded := l.loaded
	l.mu.Unlock()
	if loaded {
		return nil
	}
	if l.queue != "" {
		l.row.StoredLimit = &v1.StoredLimit{Limit: &v1.Limit{Namespace: l.namespace, Config: &v1.LimitConfig{Breaker: true}}}
	} else if l.row, err = svc.table(l).Get(ctx, l.limit); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.loaded = true
	if l.public = l.row.GetLimit(); l.public != nil {
		l.arbiter = arbiter.Load(svc.Monotonic(), svc.Now(), l.row.StoredLimit)
	}
	return nil
}

// change runs fn, which reports whether it has changed what is stored, and returns once all changes so far are durable. That includes
// those of others, on which the result of fn may rest. With mustExist, it fails for a limit that does not.
func (svc *Service) change(ctx context.Context, l *limit, mustExist bool, fn func() (store bool)) error {
	change, err := l.apply(mustExist, fn)
	if change == 0 {
		return err
	}
	return l.writing.Do(ctx, func() error { return svc.store(l, change) })
}

// apply returns the number of the change that has to be durable, or 0.
func (l *limit) apply(mustExist bool, fn func() bool) (change uint64, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.failure != nil:
		return 0, l.failure
	case mustExist && l.public == nil:
		return 0, apierr.LimitNotFound(l.limit)
	case fn() && l.queue == "":
		l.changes++
	}
	if l.changes == l.stored {
		return 0, nil
	}
	return l.changes, nil
}

// store makes a change durable, together with all that have come while the last write was under way.
func (svc *Service) store(l *limit, change uint64) error {
	l.mu.Lock()
	failure, done, changes := l.failure, l.stored >= change, l.changes
	var s *v1.StoredLimit
	if l.public != nil && !done {
		s = l.arbiter.Stored(svc.Monotonic(), svc.Now())
		s.Limit = l.public
	}
	l.mu.Unlock()
	if failure != nil || done {
		return failure
	}
	// Others wait for this write too, so it must not end with its caller.
	ctx, cancel := context.WithTimeout(context.Background(), writeTime)
	defer cancel()
	row, done, err := svc.table(l).Replace(ctx, l.limit, l.row, s)
	if err == nil && !done {
		err = background.ErrNotOwned
	}
	if err != nil {
		svc.leave(l, err)
		return err
	}
	l.row = row
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stored = changes
	return nil
}

// describe needs mu.
func (svc *Service) describe(l *limit) *v1.Limit {
	if l.public == nil {
		return nil
	}
	public := proto.CloneOf(l.public)
	public.Status = l.arbiter.Status(svc.Monotonic(), svc.Now())
	return public
}
