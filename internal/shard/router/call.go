package router

import (
	"context"
	"errors"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// request is a call or a view, through all its attempts.
type request struct {
	bucket shard.BucketID
	mode   Mode
	fn     string
	args   []byte
	// again means that a write may be repeated even if it is unknown whether it took effect.
	again bool
	// view is set for a view, and is called with the rows.
	view func(*storage.View) error
	// send is set for other requests, and makes one attempt. stale means that the member need not be the master.
	send func(ctx context.Context, s *replicaSet, m *member, stale bool) error
	// set is the replica set of a request without a bucket.
	set *replicaSet
}

// target returns the replica set that a request goes to, or nil if that is not known.
func (r *Router) target(q *request) *replicaSet {
	if q.set != nil {
		return q.set
	}
	return r.routes[q.bucket].Load()
}

// Call runs a function on a bucket and returns its result. As long as ctx allows, it finds the
// replica set and its master, waits while the bucket changes hands, and follows it. Reads are
// repeated when a member is lost. A write whose outcome is unknown is not; see CallIdempotent. If
// ctx ends before a write has returned, args must not be changed afterwards.
//
// The error is the function's, or a *shard.Error that says why the call could not be made in time.
func (r *Router) Call(ctx context.Context, b shard.BucketID, mode Mode, fn string, args []byte) (result []byte, err error) {
	return r.call(ctx, &request{bucket: b, mode: mode, fn: fn, args: args})
}

// CallIdempotent is Call for a write function that may take effect more than once without harm. It
// is repeated even if the outcome of an attempt is unknown.
func (r *Router) CallIdempotent(ctx context.Context, b shard.BucketID, fn string, args []byte) (result []byte, err error) {
	return r.call(ctx, &request{bucket: b, mode: CallRW, fn: fn, args: args, again: true})
}

func (r *Router) call(ctx context.Context, q *request) (result []byte, err error) {
	if err := r.checkCall(q.bucket, q.mode); err != nil {
		return nil, err
	}
	// Without a deadline, a call on a bucket that never becomes available would wait forever.
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.opts.CallTimeout)
		defer cancel()
	}
	return r.do(ctx, q)
}

func (r *Router) checkCall(b shard.BucketID, mode Mode) error {
	if !mode.valid() {
		return &shard.Error{Code: shard.InvalidArguments, Bucket: b, Reason: mode.String() + " is not a mode"}
	}
	return r.check(b)
}

// View calls fn with a view of a bucket's present rows, for readers that read a lot. The mode says
// whose rows; CallRW and CallMR are the master's. If the replica set is in this process, the rows
// are read directly. Otherwise the member holds the view while fn runs, and each Get is a round
// trip; see storage.View.GetMany. fn runs again if the bucket moves or the member is lost in the
// meantime. A view of a member in another process should end within seconds.
func (r *Router) View(ctx context.Context, b shard.BucketID, mode Mode, fn func(*storage.View) error) error {
	if err := r.checkCall(b, mode); err != nil {
		return err
	}
	// A view in this process waits only for the disk, so it needs no deadline.
	if s := r.routes[b].Load(); s == nil || s.local == nil {
		if _, ok := ctx.Deadline(); !ok {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, r.opts.CallTimeout)
			defer cancel()
		}
	}
	_, err := r.do(ctx, &request{bucket: b, mode: mode, view: fn})
	return err
}

// ViewLocalMaster calls fn with a view of a bucket's rows if the presumed master is in this process, and reports whether that has
// succeeded. The member does not confirm that it is the master, so fn has to tell from the rows whether they are recent enough.
func (r *Router) ViewLocalMaster(ctx context.Context, b shard.BucketID, fn func(*storage.View) error) bool {
	if r.check(b) != nil {
		return false
	}
	s := r.routes[b].Load()
	if s == nil {
		return false
	}
	m := s.master.Load()
	return m != nil && m.local != nil && m.local.ViewAny(ctx, b, fn) == nil
}

// CallRWAsync runs a write function and calls done with its outcome. It does not wait, and done
// never runs inside it, but on a goroutine of the engine or the connection, so it must be quick.
// Calls of one goroutine are applied in their order as long as they go to the same master over the
// same connection. When that is lost, later ones may be applied although earlier ones were not. If
// this matters, each write must check that the one before it was made. args belongs to the router
// until done has run. Unlike Call, it repeats nothing: a moving bucket or a lost master is an error
// for the caller to handle. The router learns from it for the next call.
func (r *Router) CallRWAsync(b shard.BucketID, fn string, args []byte, done func(result []byte, err error)) {
	err := r.check(b)
	var s *replicaSet
	if err == nil {
		if s = r.routes[b].Load(); s == nil {
			// Asking the replica sets would take time, and this must not wait. They are asked for the
			// next call: an owner does not report again when a second one gives the bucket up.
			if s = r.look(b); s == nil {
				err = &shard.Error{Code: shard.NoRouteToBucket, Bucket: b, Reason: "its location is not known yet"}
				r.startDiscovery()
			}
		}
	}
	// This is the usual case on a single node: there is no member to choose.
	if s != nil && s.local != nil {
		s.local.WriteAsync(b, fn, args, done)
		return
	}
	var m *member
	if s != nil {
		if m = s.master.Load(); m == nil {
			err = s.noMaster(b)
		}
	}
	// The caller may hold a lock that done takes.
	if err != nil {
		go done(nil, err)
		return
	}
	m.conn.writeAsync(b, fn, args, func(result []byte, err error) {
		if err != nil {
			err = r.learn(b, s, m, err)
		}
		done(result, err)
	})
}

// learn updates the router with what the error of a write reveals, and returns the error as one of
// the store's.
func (r *Router) learn(b shard.BucketID, s *replicaSet, m *member, err error) error {
	if gone, sent := unreachable(err); gone {
		// The write has left this process, so it may have taken effect.
		if sent {
			return s.unknown(b, m, err)
		}
		return s.unreachableMaster(b, m, err)
	}
	var e *shard.Error
	if errors.As(err, &e) {
		switch e.Code {
		case shard.NonMaster:
			s.hint(m, e.Master)
		case shard.WrongBucket:
			r.moved(b, s, e.Destination)
		case shard.StoreFailed, shard.StoreClosed:
			// That is one member's trouble. Another takes over, perhaps with this write in its log.
			if len(*s.members.Load()) > 1 {
				return s.unknown(b, m, err)
			}
		}
	}
	return err
}

// unknown is the error of a write that was sent and has no result.
func (s *replicaSet) unknown(b shard.BucketID, m *member, err error) error {
	return &shard.Error{Code: shard.OutcomeUnknown, Bucket: b, ReplicaSet: s.name, Master: m.ID,
		Reason: "read the data to find out, or call the function as idempotent", Err: err}
}
