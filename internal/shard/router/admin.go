package router

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// OnMaster calls fn with a client for the master of a replica set, for operations that are not
// function calls. It waits for a master until ctx ends, or for 30 s if ctx has no deadline, and
// changes to the new one if the member is no longer the master. If the connection is lost after fn
// has begun, the error is OUTCOME_UNKNOWN. NO_SUCH_REPLICASET: this router does not know the
// replica set.
//
// If the master is in this process, the client has no streams.
func (r *Router) OnMaster(ctx context.Context, replicaSet string, fn func(context.Context, v1.StorageServiceClient) error) error {
	s := r.set(replicaSet)
	if s == nil {
		return &shard.Error{Code: shard.NoSuchReplicaSet, ReplicaSet: replicaSet}
	}
	return r.onMaster(ctx, s, false, fn)
}

// RepeatOnMaster is OnMaster for an operation that does no harm if it is carried out twice. While its outcome is
// unknown, it is repeated after a pause, because such a failure can take no time at all.
func (r *Router) RepeatOnMaster(ctx context.Context, replicaSet string, fn func(context.Context, v1.StorageServiceClient) error) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.opts.CallTimeout)
		defer cancel()
	}
	call := pace.Call{Retrier: r.adminRetrier}
	for {
		err := r.OnMaster(ctx, replicaSet, fn)
		if !errors.Is(err, shard.OutcomeUnknown) || !call.Again(ctx, err) {
			call.End(err)
			return err
		}
	}
}

// MasterConn calls fn once with a connection to the internal port of a replica set's master, for
// services other than the storage's. After NON_MASTER, MISSING_MASTER and UNREACHABLE_MASTER it may
// be called again. The master must be in another process.
func (r *Router) MasterConn(ctx context.Context, replicaSet string, fn func(context.Context, grpc.ClientConnInterface) error) error {
	s := r.set(replicaSet)
	if s == nil {
		return &shard.Error{Code: shard.NoSuchReplicaSet, ReplicaSet: replicaSet}
	}
	m := s.master.Load()
	if m == nil {
		return s.noMaster(0)
	}
	l, ok := m.conn.(remote)
	if !ok {
		return &shard.Error{Code: shard.InvalidArguments, ReplicaSet: replicaSet, Reason: "its master is in this process"}
	}
	err := l.c.DoConn(ctx, fn)
	// Messages of transfers may arrive twice, so the caller can repeat them even if this one
	// was delivered.
	if gone, sent := unreachable(err); gone {
		return &shard.Error{Code: shard.UnreachableMaster, ReplicaSet: s.name, Master: m.ID, Reason: reached[sent], Err: err}
	}
	if e, ok := errors.AsType[*shard.Error](err); ok && e.Code == shard.NonMaster {
		s.hint(m, e.Master)
	}
	return err
}

// reached is what is known about a call whose connection was lost.
var reached = map[bool]string{true: "the outcome is unknown", false: "nothing was done"}

// OnMember calls fn with a client for one member, whether it is the master or not.
func (r *Router) OnMember(ctx context.Context, replicaSet, id string, fn func(context.Context, v1.StorageServiceClient) error) error {
	s := r.set(replicaSet)
	if s == nil {
		return &shard.Error{Code: shard.NoSuchReplicaSet, ReplicaSet: replicaSet}
	}
	m := s.member(id)
	if m == nil {
		return &shard.Error{Code: shard.UnreachableReplica, ReplicaSet: replicaSet, Reason: "it has no member " + id + " that this node knows of"}
	}
	err := m.conn.admin(ctx, fn)
	// Only transport failures are translated. An error from the member itself already has the right code.
	if gone, _ := unreachable(err); gone {
		return &shard.Error{Code: shard.UnreachableReplica, ReplicaSet: replicaSet, Reason: "member " + id, Err: err}
	}
	return err
}

// onMaster is OnMaster. again means that fn may be repeated even if its outcome is unknown.
func (r *Router) onMaster(ctx context.Context, s *replicaSet, again bool, fn func(context.Context, v1.StorageServiceClient) error) (err error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.opts.CallTimeout)
		defer cancel()
	}
	start := time.Now()
	call := pace.Call{Retrier: r.adminRetrier}
	defer func() { call.End(err) }()
	t := try{set: s}
	defer r.waits.leave(&t.waiter, 0)
	for {
		// This is read before the attempt, so that a new master that is announced in the meantime
		// ends the pause below.
		t.seq, t.setSeq = r.seqs[0].Load(), s.seq.Load()
		m := s.master.Load()
		if m == nil {
			t.err = s.noMaster(0)
		} else if t.err = m.conn.admin(ctx, fn); t.err == nil {
			return nil
		}
		var e *shard.Error
		switch gone, sent := unreachable(t.err); {
		// The operation may have been carried out, and only the caller knows whether it can
		// be repeated.
		case gone && sent && !again:
			return s.unknown(0, m, t.err)
		case gone:
			t.err = s.unreachableMaster(0, m, t.err)
		case !errors.As(t.err, &e):
			return t.err
		case e.Code == shard.NonMaster:
			s.hint(m, e.Master)
		case e.Code == shard.MissingMaster, e.Code == shard.MasterNotSynced, e.Code == shard.UnreachableReplicaSet, e.Code == shard.StorageIsDisabled:
		// Any other error is the operation's own result.
		default:
			return t.err
		}
		if lost := r.hopeless(s, 0); lost != nil {
			return t.sure(lost)
		}
		pause, _ := call.Pause(ctx, t.err)
		if r.wait(ctx, &t, 0, pause); ctx.Err() != nil {
			return r.late(ctx, &t, start)
		}
		call.Resume()
	}
}

// SendBuckets moves buckets, wherever they are, to a replica set and returns when each has
// arrived or failed. The errors are those of the buckets that failed; a bucket that is there
// already fails with MOVE_TO_SELF.
func (r *Router) SendBuckets(ctx context.Context, buckets []shard.BucketID, destination string) (failed map[shard.BucketID]error, err error) {
	if buckets, err = r.buckets(buckets); err != nil {
		return nil, err
	}
	if r.set(destination) == nil {
		return nil, &shard.Error{Code: shard.NoSuchReplicaSet, ReplicaSet: destination}
	}
	failed = map[shard.BucketID]error{}
	// A bucket may be moved by another caller at the same time. It is followed, but not endlessly.
	for range followMoves {
		var again []shard.BucketID
		for b, err := range r.sendOnce(ctx, buckets, destination) {
			if errors.Is(err, shard.WrongBucket) {
				again = append(again, b)
			}
			failed[b] = err
		}
		if buckets = again; len(buckets) == 0 || ctx.Err() != nil {
			break
		}
		// Only the result of the last attempt counts.
		for _, b := range buckets {
			delete(failed, b)
		}
	}
	for _, b := range buckets {
		// These buckets were somewhere else at every attempt.
		if failed[b] == nil {
			failed[b] = &shard.Error{Code: shard.TransferIsInProgress, Bucket: b, Reason: "other moves keep relocating it"}
		}
	}
	return failed, nil
}

// followMoves is how many times SendBuckets tries a bucket that is not where it was expected.
const followMoves = 5

// sendOnce sends each bucket from the replica set that is thought to have it.
func (r *Router) sendOnce(ctx context.Context, buckets []shard.BucketID, destination string) map[shard.BucketID]error {
	failed := map[shard.BucketID]error{}
	from := map[*replicaSet][]uint32{}
	for _, b := range buckets {
		t := try{set: r.routes[b].Load()}
		// A single bucket without a known place must not stop the others.
		if t.set == nil {
			r.locate(ctx, &t, b)
			if t.set = r.routes[b].Load(); t.set == nil {
				failed[b] = t.err
				continue
			}
		}
		from[t.set] = append(from[t.set], uint32(b))
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	// Each source sends its buckets together, because they then share messages and commands.
	for s, list := range from {
		wg.Go(func() {
			var resp *v1.SendBucketsResponse
			err := r.onMaster(ctx, s, false, func(ctx context.Context, c v1.StorageServiceClient) (err error) {
				resp, err = c.SendBuckets(ctx, &v1.SendBucketsRequest{Buckets: list, Destination: destination})
				return err
			})
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				for _, b := range list {
					failed[shard.BucketID(b)] = err
				}
				return
			}
			for _, f := range resp.GetFailed() {
				b, err := shard.BucketID(f.GetId()), storage.DecodeError(f.GetError())
				// The next attempt of SendBuckets goes where the bucket is now.
				if e, ok := errors.AsType[*shard.Error](err); ok && e.Code == shard.WrongBucket && r.check(b) == nil {
					r.moved(b, s, e.Destination)
				}
				failed[b] = err
			}
		})
	}
	wg.Wait()
	return failed
}
