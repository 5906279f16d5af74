package awaits

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/polling"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// A task cannot join a poll that waits at the server, so new waiters get a new poll at once. When a queue has many
// polls, new ones start at a pace, and take over the waiters of small ones that have been quiet for a while.
const (
	awaitPollTasks = 100
	awaitPollWait  = 20 * time.Second
	manyAwaitPolls = 32
	awaitPace      = 2 * time.Millisecond
	// quietAwaitPoll is long enough for an answer about tasks that were done already.
	quietAwaitPoll = 250 * time.Millisecond
	// lastLookLimit is how long an await may outlast its context.
	lastLookLimit = 250 * time.Millisecond
)

// Table has the long polls of a client's waiters.
type Table struct {
	client *rpc.Client
	mu     sync.Mutex
	pools  map[awaitKey]*awaitPool
}

// awaitKey is what the tasks of a request have in common.
type awaitKey struct {
	queue    string
	progress bool
}

type awaitPool struct {
	awaitKey
	pending []*Waiter
	polls   map[*awaitPoll]struct{}
	pacing  bool // pending waiters are started in a moment
}

type awaitPoll struct {
	waiters []*Waiter
	live    int // of them, those whose callers still wait
	started time.Time
	cancel  context.CancelFunc
}

// Init must be called first.
func (a *Table) Init(client *rpc.Client) {
	a.client = client
	a.pools = map[awaitKey]*awaitPool{}
}

// Join begins to wait, also for progress if that is set. Leave must follow.
func (a *Table) Join(waiters []Waiter, progress bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var pools []*awaitPool
	for i := range waiters {
		w := &waiters[i]
		if w.Ref.Queue == "" {
			w.fail(rpc.ErrNoQueue)
			continue
		}
		pool := a.pool(awaitKey{w.Ref.Queue, progress})
		pool.pending = append(pool.pending, w)
		if len(pool.pending) == 1 {
			pools = append(pools, pool)
		}
	}
	for _, pool := range pools {
		a.tend(pool)
	}
}

func (a *Table) pool(key awaitKey) *awaitPool {
	if a.pools[key] == nil {
		a.pools[key] = &awaitPool{awaitKey: key, polls: map[*awaitPoll]struct{}{}}
	}
	return a.pools[key]
}

// Leave stops waiting.
func (a *Table) Leave(waiters []Waiter) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range waiters {
		w := &waiters[i]
		w.gone = true
		if w.poll != nil {
			w.poll.live--
			if w.poll.live == 0 {
				w.poll.cancel()
			}
		}
	}
}

// LastLook asks where the first of the open tasks are, since a poll that waits has said nothing of them.
func (a *Table) LastLook(ctx context.Context, waiters []Waiter) {
	c, open := a.client, map[string][]*Waiter{}
	size := c.LastFacts().BatchItems(awaitPollTasks)
	a.mu.Lock()
	for i := range waiters {
		if w := &waiters[i]; !w.status.Ended && w.status.Trouble == nil && len(open[w.Ref.Queue]) < size {
			open[w.Ref.Queue] = append(open[w.Ref.Queue], w)
		}
	}
	a.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastLookLimit)
	defer cancel()
	for queue, waiters := range open {
		request := &v1.AwaitTasksRequest{Namespace: c.Namespace, Queue: queue, Wait: durationpb.New(0)}
		for _, w := range waiters {
			request.Tasks = append(request.Tasks, &v1.AwaitTasksRequest_Item{Id: w.Ref.ID, Key: w.Ref.Key})
		}
		response, err := c.Tasks.AwaitTasks(ctx, request)
		if err != nil || len(response.GetResults()) != len(waiters) {
			return
		}
		a.mu.Lock()
		for i, r := range response.Results {
			if r.GetTask() != nil {
				waiters[i].status.Last = r.GetTask()
			}
		}
		a.mu.Unlock()
	}
}

// tend gives the pending waiters polls, or drops a pool that is not needed. Called with mu held.
func (a *Table) tend(pool *awaitPool) {
	c := a.client
	if pool.pacing || c.Ctx.Err() != nil {
		return
	}
	pending := slices.DeleteFunc(pool.pending, (*Waiter).over)
	pool.pending = nil
	if len(pending) == 0 {
		if len(pool.polls) == 0 {
			delete(a.pools, pool.awaitKey)
		}
		return
	}
	many, now, size := len(pool.polls) >= manyAwaitPolls, time.Now(), c.LastFacts().BatchItems(awaitPollTasks)
	var shared []*Waiter
	for _, w := range pending {
		if w.alone {
			a.start(pool, []*Waiter{w}, now)
		} else {
			shared = append(shared, w)
		}
	}
	for waiters := range slices.Chunk(shared, size) {
		if many {
			waiters = pool.absorb(waiters, size, now)
		}
		a.start(pool, waiters, now)
	}
	if many {
		pool.pacing = true
		c.Flights.Add(1)
		go func() {
			defer c.Flights.Done()
			pace.Sleep(c.Ctx, awaitPace)
			a.mu.Lock()
			defer a.mu.Unlock()
			pool.pacing = false
			a.tend(pool)
		}()
	}
}

// absorb ends quiet polls whose waiters fit into a new one, and appends those.
func (pool *awaitPool) absorb(waiters []*Waiter, size int, now time.Time) []*Waiter {
	for poll := range pool.polls {
		if poll.live == 0 || len(waiters)+poll.live > size || now.Sub(poll.started) < quietAwaitPoll || poll.waiters[0].alone {
			continue
		}
		for _, w := range poll.waiters {
			if w.poll == poll && !w.gone {
				waiters = append(waiters, w)
			}
		}
		delete(pool.polls, poll)
		poll.cancel()
	}
	return waiters
}

func (a *Table) start(pool *awaitPool, waiters []*Waiter, now time.Time) {
	ctx, cancel := context.WithCancel(a.client.Ctx)
	poll := &awaitPoll{waiters: waiters, live: len(waiters), started: now, cancel: cancel}
	for _, w := range waiters {
		w.poll = poll
	}
	pool.polls[poll] = struct{}{}
	a.client.Flights.Add(1)
	go a.run(ctx, pool, poll)
}

// run makes the request of a poll, and repeats it for the tasks that meet trouble.
func (a *Table) run(ctx context.Context, pool *awaitPool, poll *awaitPoll) {
	c := a.client
	defer c.Flights.Done()
	defer poll.cancel()
	tries := c.Attempts("await tasks")
	for again := true; again; {
		request := a.request(pool, poll)
		start := time.Now()
		bounded, cancel := context.WithTimeout(ctx, awaitPollWait+polling.Grace)
		response := new(v1.AwaitTasksResponse)
		err := c.Hot.Invoke(bounded, v1.TaskService_AwaitTasks_FullMethodName, request, response)
		cancel()
		if err == nil && len(response.Results) != len(request.Tasks) {
			err = wire.ErrResultCount
		}
		if again, err = a.answered(ctx, pool, poll, response, err, time.Since(start)); again {
			again = tries.Again(ctx, err)
		} else {
			tries.End(err)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, ok := pool.polls[poll]; ok {
		delete(pool.polls, poll)
		a.tend(pool)
	}
}

func (a *Table) request(pool *awaitPool, poll *awaitPoll) *v1.AwaitTasksRequest {
	a.mu.Lock()
	defer a.mu.Unlock()
	request := &v1.AwaitTasksRequest{
		Namespace: a.client.Namespace, Queue: pool.queue, Wait: durationpb.New(awaitPollWait), WithProgress: pool.progress,
	}
	for _, w := range poll.waiters {
		request.Tasks = append(request.Tasks, &v1.AwaitTasksRequest_Item{Id: w.Ref.ID, Key: w.Ref.Key, ProgressAfter: w.status.Progress.GetUpdatedAt()})
	}
	return request
}

// answered hands out the answer to a poll. The waiters that have to pause before the next request stay in the poll, and
// the others that are not done go back to the pool.
func (a *Table) answered(ctx context.Context, pool *awaitPool, poll *awaitPoll, response *v1.AwaitTasksResponse, err error, took time.Duration) (again bool, _ error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if ctx.Err() != nil { // Its waiters are gone, or in another poll.
		return false, status.FromContextError(ctx.Err()).Err()
	}
	// A server that answers early without a reason is probably stopping.
	cutShort := err == nil && took < quietAwaitPoll
	if err == nil {
		for i, w := range poll.waiters {
			r := response.Results[i]
			cutShort = cutShort && !r.GetDone() && r.GetError() == nil && !(pool.progress && newer(r.GetTask().GetProgress(), w.status.Progress))
		}
	}
	var paused, early []*Waiter
	trouble := err
	for i, w := range poll.waiters {
		w.poll = nil
		if w.gone {
			continue
		}
		w.status.Trouble = err
		if err == nil {
			w.take(response.Results[i], pool.progress)
		}
		switch code := status.Code(w.status.Trouble); {
		case w.status.Ended:
		case cutShort, a.client.Repeats(w.status.Trouble, 1), code == codes.DeadlineExceeded:
			w.poll, paused, trouble = poll, append(paused, w), w.status.Trouble
		case w.mayArrive():
			early = append(early, w)
		case w.status.Trouble == nil:
			pool.pending = append(pool.pending, w)
		case err != nil && len(poll.waiters) > 1 && (code == codes.InvalidArgument || code == codes.Internal):
			w.alone = true
			pool.pending = append(pool.pending, w)
		default:
			w.fail(reason.From(w.status.Trouble))
		}
	}
	poll.waiters, poll.live = paused, len(paused)
	if len(paused) == 0 {
		delete(pool.polls, poll)
	}
	a.askLater(pool.awaitKey, early)
	a.tend(pool)
	return len(paused) > 0, trouble
}
