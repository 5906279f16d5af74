package router

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// mapReads limits how many reads of one MapCallRO run at once.
	mapReads = 32
	// unrefTime limits the release of references, which also end by themselves.
	unrefTime = 2 * time.Second
	// refTime is how long a reference lasts if it is not extended. A running call extends it. If the
	// caller dies, moves do not have to wait for its deadline.
	refTime = time.Minute
)

// MapCallRO runs a read function on each of the buckets, nil for all, and returns the results by
// bucket. Each bucket is read as of its own moment. The first error ends the call and is returned.
func (r *Router) MapCallRO(ctx context.Context, buckets []shard.BucketID, fn string, args []byte) (map[shard.BucketID][]byte, error) {
	buckets, err := r.buckets(buckets)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	results := make(map[shard.BucketID][]byte, len(buckets))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(mapReads)
	for _, b := range buckets {
		// g.Go blocks while mapReads reads are running. After an error, starting the others would
		// be in vain.
		if ctx.Err() != nil {
			break
		}
		g.Go(func() error {
			result, err := r.Call(ctx, b, CallRO, fn, args)
			if err != nil {
				return err
			}
			mu.Lock()
			results[b] = result
			mu.Unlock()
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	// If ctx ended before all reads had begun, no read has failed, but results are missing.
	if err := context.Cause(ctx); err != nil && len(results) < len(buckets) {
		return nil, err
	}
	return results, nil
}

// buckets returns the buckets in order and without repetitions; nil stands for all.
func (r *Router) buckets(buckets []shard.BucketID) ([]shard.BucketID, error) {
	if buckets == nil {
		buckets = make([]shard.BucketID, r.count)
		for i := range buckets {
			buckets[i] = shard.BucketID(i + 1)
		}
		return buckets, nil
	}
	// A bucket listed twice would run the function twice. Sorted makes a copy, so the caller's slice is untouched.
	buckets = slices.Compact(slices.Sorted(slices.Values(buckets)))
	for _, b := range buckets {
		if err := r.check(b); err != nil {
			return nil, err
		}
	}
	return buckets, nil
}

// MapError says on which buckets a MapCallRW failed.
type MapError struct {
	// Failed has the error of each bucket that failed. With OUTCOME_UNKNOWN, the function may have
	// taken effect there; with any other error it has not.
	Failed map[shard.BucketID]error
	// Of is the number of buckets of the call.
	Of int
}

// Error names the number of failures, and one of them.
func (e *MapError) Error() string {
	// Naming the lowest bucket keeps the message independent of map order.
	b := slices.Min(slices.Collect(maps.Keys(e.Failed)))
	return fmt.Sprintf("the call failed on %d of %d buckets, such as bucket %d: %v", len(e.Failed), e.Of, b, e.Failed[b])
}

// Unwrap returns one error of each code, and some of the others.
func (e *MapError) Unwrap() []error {
	var all []error
	seen := map[shard.Code]bool{}
	for _, b := range slices.Sorted(maps.Keys(e.Failed)) {
		var s *shard.Error
		// With thousands of buckets, errors.Is and the text would otherwise work through as many
		// equal errors.
		if errors.As(e.Failed[b], &s) {
			if seen[s.Code] {
				continue
			}
			seen[s.Code] = true
		} else if len(all) > len(seen)+8 {
			continue
		}
		all = append(all, e.Failed[b])
	}
	return all
}

// MapCallRW runs a write function on each of the buckets, nil for all, and returns the results by
// bucket. No bucket moves meanwhile: the call first takes a reference on the replica sets. This
// waits for moves that have begun and prevents new ones until the call has ended or its deadline
// has passed.
//
// If the error is not a *MapError, the function has not run anywhere, because a replica set could
// not be referenced. A *MapError comes with the results of the buckets on which the function has
// run, and nothing is undone there.
func (r *Router) MapCallRW(ctx context.Context, buckets []shard.BucketID, fn string, args []byte) (map[shard.BucketID][]byte, error) {
	buckets, err := r.buckets(buckets)
	if err != nil {
		return nil, err
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.opts.CallTimeout)
		defer cancel()
	}
	m := mapCall{r: r, id: rand.Text(), fn: fn, args: args, buckets: buckets, owner: map[shard.BucketID]*replicaSet{}, referred: map[*replicaSet]bool{}}
	// References are released even if only some could be taken. Otherwise they would prevent moves
	// until the deadline.
	defer m.unref(ctx)
	if err := m.refer(ctx); err != nil {
		return nil, err
	}
	defer m.extend(ctx)()
	return m.run(ctx)
}

// mapCall is one MapCallRW.
type mapCall struct {
	r       *Router
	id      string
	fn      string
	args    []byte
	buckets []shard.BucketID

	mu       sync.Mutex
	owner    map[shard.BucketID]*replicaSet
	referred map[*replicaSet]bool // replica sets that have been asked for a reference
}

// refer takes references until every bucket has an owner that is referenced, so that none of them
// can move any more.
func (m *mapCall) refer(ctx context.Context) error {
	start := time.Now()
	pause := m.r.pause()
	for {
		// Every round asks for all references again, which also extends those that exist.
		if err := m.referOnce(ctx); err != nil {
			return err
		}
		var missing shard.BucketID
		for _, b := range m.buckets {
			if m.owner[b] == nil {
				missing = b
				break
			}
		}
		if missing == 0 {
			return nil
		}
		// Either the bucket was changing hands while the replica sets were asked, or no replica
		// set has it.
		err := &shard.Error{Code: shard.NoRouteToBucket, Bucket: missing, Reason: "none of the referenced replica sets has it"}
		if !pause.Sleep(ctx) {
			return m.r.late(ctx, &try{err: err}, start)
		}
	}
}

// referOnce takes references on all replica sets that may have one of the buckets: those that are
// thought to have them, and all others if that is not certain.
func (m *mapCall) referOnce(ctx context.Context) error {
	// The answers of the last time are discarded, since a bucket may have moved before its
	// destination was referenced.
	m.owner = map[shard.BucketID]*replicaSet{}
	sets := map[*replicaSet]bool{}
	all := len(m.referred) > 0 // not the first time, so a bucket was not where it was expected
	for _, b := range m.buckets {
		if s := m.r.routes[b].Load(); s != nil {
			sets[s] = true
		} else {
			all = true
		}
	}
	if all {
		for _, s := range m.r.all() {
			sets[s] = true
		}
	}
	if len(sets) == 0 {
		return &shard.Error{Code: shard.NoRouteToBucket, Reason: "no replica set is known"}
	}
	var ids []uint32 // stays empty for all
	// A list of all buckets would be much longer than the request needs to be.
	if len(m.buckets) < int(m.r.count) {
		for _, b := range m.buckets {
			ids = append(ids, uint32(b))
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	for s := range sets {
		// This is recorded before the request is sent, because a reference may exist even if its
		// reply is lost.
		m.referred[s] = true
		g.Go(func() error {
			var resp *v1.RefResponse
			err := m.r.onMaster(ctx, s, true, func(ctx context.Context, c v1.StorageServiceClient) (err error) {
				resp, err = c.Ref(ctx, m.ref(ctx, ids))
				return err
			})
			if err != nil {
				return err
			}
			return m.own(s, resp.GetBuckets())
		})
	}
	return g.Wait()
}

// ref returns the request for a reference, or for its extension.
func (m *mapCall) ref(ctx context.Context, buckets []uint32) *v1.RefRequest {
	deadline, _ := ctx.Deadline()
	// A reference blocks moves. Capping its lifetime limits how long a router that has crashed can block them.
	return &v1.RefRequest{Id: m.id, Timeout: durationpb.New(min(time.Until(deadline), m.r.refTime)), Buckets: buckets}
}

// extend extends the references until the function that it returns is called.
func (m *mapCall) extend(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for s := range m.referred {
		wg.Go(func() {
			for pace.Sleep(ctx, m.r.refTime/3) {
				// If this fails, the next one may succeed in time. If the master has changed, its
				// successor has refused the call already, or will.
				_ = m.r.onMaster(ctx, s, true, func(ctx context.Context, c v1.StorageServiceClient) error {
					_, err := c.Ref(ctx, m.ref(ctx, []uint32{uint32(m.buckets[0])}))
					return err
				})
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

// own records which buckets a replica set has.
func (m *mapCall) own(s *replicaSet, ranges []*v1.BucketRange) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, g := range ranges {
		for b := shard.BucketID(g.GetFirst()); b <= shard.BucketID(g.GetLast()) && uint32(b) <= m.r.count; b++ {
			// Two owners mean that the store is damaged. Running a write function on either would
			// make it worse.
			if other := m.owner[b]; other != nil {
				return &shard.Error{Code: shard.BucketIsCorrupted, Bucket: b, Reason: fmt.Sprintf("%s and %s both have it", other.name, s.name)}
			}
			m.owner[b] = s
		}
	}
	return nil
}

// unref releases the references, even if ctx has ended.
func (m *mapCall) unref(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), unrefTime)
	defer cancel()
	var wg sync.WaitGroup
	for s := range m.referred {
		wg.Go(func() {
			// An error does not matter: the reference has ended, or will at its deadline.
			_ = m.r.onMaster(ctx, s, false, func(ctx context.Context, c v1.StorageServiceClient) error {
				_, err := c.Unref(ctx, &v1.UnrefRequest{Id: m.id})
				return err
			})
		})
	}
	wg.Wait()
}

// run calls the function on all buckets, with one request per replica set.
func (m *mapCall) run(ctx context.Context) (map[shard.BucketID][]byte, error) {
	ranges := map[*replicaSet][]*v1.BucketRange{}
	for _, b := range m.buckets {
		s := m.owner[b]
		ranges[s] = appendBucket(ranges[s], b)
	}
	var mu sync.Mutex
	results := make(map[shard.BucketID][]byte, len(m.buckets))
	failed := map[shard.BucketID]error{}
	var wg sync.WaitGroup
	for s, g := range ranges {
		wg.Go(func() {
			req := &v1.MapCallRequest{Ref: m.id, Function: m.fn, Args: m.args, Kind: v1.StorageCallKind_STORAGE_CALL_KIND_WRITE, Buckets: g}
			// The references are in the memory of the master that gave them. If there is a new one,
			// it does not know them and refuses the request before the function has run.
			member := s.master.Load()
			var err error
			if member == nil {
				err = s.noMaster(0)
			} else {
				err = member.conn.mapCall(ctx, req, func(b shard.BucketID, result []byte, err error) {
					mu.Lock()
					defer mu.Unlock()
					if err != nil {
						failed[b] = err
					} else {
						results[b] = result
					}
				})
			}
			// Every bucket has reported its own outcome.
			if err == nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			// The request has ended early. Buckets with a result are done; broken says what is
			// known about the others.
			for _, x := range g {
				for b := shard.BucketID(x.GetFirst()); b <= shard.BucketID(x.GetLast()); b++ {
					if _, ok := results[b]; !ok && failed[b] == nil {
						failed[b] = m.broken(s, member, b, err)
					}
				}
			}
		})
	}
	wg.Wait()
	if len(failed) > 0 {
		return results, &MapError{Failed: failed, Of: len(m.buckets)}
	}
	return results, nil
}

// broken returns the error of a bucket that has no result.
func (m *mapCall) broken(s *replicaSet, member *member, b shard.BucketID, err error) error {
	if _, ok := errors.AsType[*shard.Error](err); ok {
		return err // the request was refused, so nothing was done
	}
	if gone, sent := unreachable(err); gone && !sent {
		return s.unreachableMaster(b, member, err)
	}
	// The request may have arrived, so the function may have run even though its result was lost.
	return s.unknown(b, member, err)
}

func appendBucket(ranges []*v1.BucketRange, b shard.BucketID) []*v1.BucketRange {
	if k := len(ranges); k > 0 && ranges[k-1].GetLast() == uint32(b)-1 {
		ranges[k-1].Last++
		return ranges
	}
	return append(ranges, &v1.BucketRange{First: uint32(b), Last: uint32(b)})
}
