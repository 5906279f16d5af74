package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/shard/storage/storagerpc"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Map is a call on many buckets.
type Map struct {
	Mode     Mode
	Function string
	Args     []byte
	// Buckets is nil for all.
	Buckets []shard.BucketID
	// BucketArgs are further arguments for single buckets.
	BucketArgs map[shard.BucketID][]byte
	// Together means that the function is a set function, which runs once over many buckets.
	Together bool
}

// Part is the result of one run of a function.
type Part struct {
	ReplicaSet string
	// Buckets are those that it ran on, in ascending order.
	Buckets []shard.BucketID
	Result  []byte
}

// Map runs a function so that it covers each bucket exactly once, with one request per replica set. It neither
// waits for moves nor holds them up: a replica set refuses the buckets that it does not have, and further
// requests follow those. The parts are in the order of their first buckets.
//
// A read ends at its first error. A write goes on, and returns a *MapError together with the parts that have
// succeeded; after any other error it has not run anywhere.
func (r *Router) Map(ctx context.Context, m Map) ([]Part, error) {
	buckets, err := r.buckets(m.Buckets)
	if err := cmp.Or(err, r.checkCall(1, m.Mode), m.check(), ctx.Err()); err != nil {
		return nil, err
	}
	ctx, cancel := r.within(ctx)
	defer cancel()
	c := &mapCall{Map: m, r: r, start: time.Now(), cancel: cancel, failed: map[shard.BucketID]error{}}
	c.spread(ctx, buckets, m.Mode, pace.Call{Retrier: r.mapRetrier})
	// A goroutine starts its successors before it ends, so this also waits for buckets that were sent on.
	c.running.Wait()
	slices.SortFunc(c.parts, func(a, b Part) int { return cmp.Compare(a.Buckets[0], b.Buckets[0]) })
	if c.first == nil {
		return c.parts, nil
	}
	if m.Mode != CallRW {
		return nil, c.first
	}
	return c.parts, &MapError{Failed: c.failed, Of: len(buckets)}
}

// MapCallRO is Map for a read function, with the results by bucket.
func (r *Router) MapCallRO(ctx context.Context, buckets []shard.BucketID, fn string, args []byte) (map[shard.BucketID][]byte, error) {
	return byBucket(r.Map(ctx, Map{Mode: CallRO, Function: fn, Args: args, Buckets: buckets}))
}

// MapCallRW is Map for a write function, with the results by bucket.
func (r *Router) MapCallRW(ctx context.Context, buckets []shard.BucketID, fn string, args []byte) (map[shard.BucketID][]byte, error) {
	return byBucket(r.Map(ctx, Map{Mode: CallRW, Function: fn, Args: args, Buckets: buckets}))
}

func byBucket(parts []Part, err error) (map[shard.BucketID][]byte, error) {
	results := make(map[shard.BucketID][]byte, len(parts))
	for _, p := range parts {
		results[p.Buckets[0]] = p.Result
	}
	return results, err
}

// CallSet runs a set function on one replica set, over the buckets that it has. It waits and repeats like Call.
func (r *Router) CallSet(ctx context.Context, name string, mode Mode, fn string, args []byte) ([]byte, error) {
	m := Map{Mode: mode, Function: fn, Args: args, Together: true}
	// The call has no bucket. Bucket 1 exists in every store, so it passes that part of the check.
	if err := cmp.Or(r.checkCall(1, mode), m.check(), ctx.Err()); err != nil {
		return nil, err
	}
	s := r.set(name)
	if s == nil {
		return nil, &shard.Error{Code: shard.NoSuchReplicaSet, ReplicaSet: name}
	}
	ctx, cancel := r.within(ctx)
	defer cancel()
	x := mapExchange{call: &m}
	_, err := r.do(ctx, &request{set: s, mode: mode, send: x.send})
	return x.outcomes[0].result, err
}

// within returns a context that can be cancelled and has a deadline.
func (r *Router) within(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, r.opts.CallTimeout)
}

// check refuses what could not be sent.
func (m *Map) check() error {
	size := len(m.Args)
	for _, args := range m.BucketArgs {
		size += len(args)
	}
	if size > storagerpc.MaxArgs {
		return &shard.Error{Code: shard.ArgumentsTooLarge, Reason: fmt.Sprintf("the arguments have %d bytes together, the limit is %d", size, storagerpc.MaxArgs)}
	}
	return storage.CheckName(m.Function)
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

// MapError says on which buckets a Map that writes has failed.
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

// mapCall is one call of Router.Map. At any time, each bucket is in the hands of one goroutine.
type mapCall struct {
	Map
	r       *Router
	start   time.Time
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex
	parts  []Part
	failed map[shard.BucketID]error
	first  error
}

// spread sends buckets to the replica sets that are thought to have them. Each group continues its own copy of call.
func (c *mapCall) spread(ctx context.Context, buckets []shard.BucketID, mode Mode, call pace.Call) {
	// Routes are found first, so that each replica set gets one request.
	if slices.ContainsFunc(buckets, func(b shard.BucketID) bool { return c.r.routes[b].Load() == nil && c.r.look(b) == nil }) {
		c.r.discoverAll(ctx)
	}
	if rest := c.dispatch(ctx, buckets, mode, call); len(rest) > 0 {
		c.running.Go(func() { c.search(ctx, rest, mode, call) })
	}
}

// dispatch starts the requests for the buckets that have a route, and returns the others.
func (c *mapCall) dispatch(ctx context.Context, buckets []shard.BucketID, mode Mode, call pace.Call) (rest []shard.BucketID) {
	groups := map[*replicaSet][]shard.BucketID{}
	for _, b := range buckets {
		s := c.r.routes[b].Load()
		if s == nil {
			s = c.r.look(b)
		}
		if s == nil {
			// Searching for this bucket here would hold up all those whose routes are known.
			rest = append(rest, b)
		} else {
			groups[s] = append(groups[s], b)
		}
	}
	for _, group := range groups {
		c.running.Go(func() { c.run(ctx, group, mode, call) })
	}
	return rest
}

// search looks for buckets without a route and sends each on once it is found, so a missing one holds up no other.
func (c *mapCall) search(ctx context.Context, buckets []shard.BucketID, mode Mode, call pace.Call) {
	var t try
	for {
		// The search for one bucket asks about all of them.
		what := c.r.locate(ctx, &t, buckets[0])
		if buckets = c.dispatch(ctx, buckets, mode, call); len(buckets) == 0 {
			return
		}
		if what == giveUp || what == waitFor && !call.Again(ctx, t.err) {
			break
		}
	}
	if ctx.Err() != nil {
		t.err = c.r.late(ctx, &t, c.start)
	}
	call.End(t.err)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range buckets {
		own := *t.err.(*shard.Error) // locate has left NoRouteToBucket, and late keeps it
		own.Bucket = b
		c.fail(b, &own)
	}
}

// run sends buckets to the replica set of the first one, and follows those that it refuses.
func (c *mapCall) run(ctx context.Context, buckets []shard.BucketID, mode Mode, call pace.Call) {
	x := mapExchange{call: &c.Map, buckets: buckets}
	// do retries failures of the whole request, such as a lost master. Refusals of single buckets are hidden from it,
	// because repeating the request would run the function again on the others.
	_, err := c.r.do(ctx, &request{bucket: buckets[0], mode: mode, send: x.send})
	if e, ok := err.(*shard.Error); ok && e.Code == shard.NoRouteToBucket && len(x.outcomes) == 0 && ctx.Err() == nil {
		// The first bucket has lost its route meanwhile, which says nothing about the others.
		x.buckets = buckets[:1]
		c.spread(ctx, buckets[1:], mode, call)
	}
	refused := c.settle(&x, err)
	if len(refused) == 0 {
		call.End(err)
		return
	}
	if x.stale {
		mode = CallRO // the replica may only be behind, which says nothing about routes
	} else {
		for _, b := range refused {
			_ = c.r.learn(b, x.set, x.member, x.outcomes[b].err)
		}
	}
	if call.Again(ctx, x.outcomes[refused[0]].err) {
		// The refused buckets may have gone to different replica sets, so they are grouped anew.
		c.spread(ctx, refused, mode, call)
		return
	}
	call.End(ctx.Err())
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range refused {
		c.fail(b, c.r.late(ctx, &try{err: x.outcomes[b].err}, c.start))
	}
}

// settle records the outcomes of an exchange that ended with err, and returns the buckets to try again.
func (c *mapCall) settle(x *mapExchange, err error) (refused []shard.BucketID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var together []shard.BucketID
	for i, b := range x.buckets {
		// A bucket's own outcome stands even if the stream broke afterwards, so err applies only to the rest.
		switch o, own := x.outcomes[b]; {
		case !own && err != nil:
			c.fail(b, err)
		case !own:
			together = append(together, b)
		case o.err == nil:
			// The capacity is limited so that a caller who appends to one part cannot overwrite the next.
			c.parts = append(c.parts, Part{x.set.name, x.buckets[i : i+1 : i+1], o.result})
		case passing(o.err):
			refused = append(refused, b)
		default:
			c.fail(b, o.err)
		}
	}
	if len(together) > 0 {
		c.parts = append(c.parts, Part{x.set.name, together, x.outcomes[0].result})
	}
	return refused
}

// fail records the error of a bucket. c.mu must be held.
func (c *mapCall) fail(b shard.BucketID, err error) {
	if c.failed[b] = err; c.first == nil {
		c.first = err
	}
	// A failed read returns no parts, so the other requests are wasted. Cancelling writes would turn outcomes that are
	// about to be known into unknown ones.
	if c.Mode != CallRW {
		c.cancel()
	}
}

// passing reports whether nothing was done on a bucket, for a reason that a later request may not meet.
func passing(err error) bool {
	e, ok := errors.AsType[*shard.Error](err)
	return ok && slices.Contains([]shard.Code{shard.WrongBucket, shard.TransferIsInProgress, shard.BucketIsLocked,
		shard.NonMaster, shard.MissingMaster, shard.MasterNotSynced, shard.StorageIsDisabled}, e.Code)
}

// mapExchange is a request for some buckets, with the reply to its last attempt. Earlier ones do not matter,
// because a write is only repeated if nothing was done.
type mapExchange struct {
	call    *Map
	buckets []shard.BucketID

	set      *replicaSet
	member   *member
	stale    bool
	outcomes map[shard.BucketID]mapOutcome // that of a set function is at 0
}

type mapOutcome struct {
	result []byte
	err    error
}

func (x *mapExchange) send(ctx context.Context, s *replicaSet, m *member, stale bool) error {
	req := &v1.MapCallRequest{Function: x.call.Function, Args: x.call.Args, Kind: x.call.Mode.kind(stale), Together: x.call.Together, BucketArgs: map[uint32][]byte{}}
	write := x.call.Mode == CallRW
	if write {
		req.Kind = v1.StorageCallKind_STORAGE_CALL_KIND_WRITE
	}
	for _, b := range x.buckets {
		req.Buckets = storagerpc.AppendRange(req.Buckets, b, 0)
		if args := x.call.BucketArgs[b]; len(args) > 0 {
			req.BucketArgs[uint32(b)] = args
		}
	}
	x.set, x.member, x.stale, x.outcomes = s, m, stale, map[shard.BucketID]mapOutcome{}
	err := m.conn.mapCall(ctx, req, func(b shard.BucketID, result []byte, err error) { x.outcomes[b] = mapOutcome{result, err} })
	// The outcome of a set function comes last, so the reply is complete however the stream has ended.
	if o, ok := x.outcomes[0]; ok {
		return o.err
	}
	if err == nil || !write {
		return err
	}
	// A write is known to have done nothing only if it was never sent, or was refused before any outcome. Otherwise
	// some buckets may have been written, and it must not be repeated.
	_, refused := err.(*shard.Error)
	if gone, sent := unreachable(err); len(x.outcomes) == 0 && (refused || gone && !sent) {
		return err
	}
	return s.unknown(0, m, err)
}
