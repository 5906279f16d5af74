package switchyard

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/polling"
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

// waiter is one task that one caller awaits. All but its first fields belong to awaits.mu.
type waiter struct {
	ref   TaskRef
	index int
	// news has room for each waiter of the caller once; told says that this one is in it.
	news chan<- *waiter
	told bool

	poll *awaitPoll // nil between two polls
	// alone is set after a shared request was refused, perhaps because of another task.
	alone, gone bool
	progress    *v1.Progress
	outcome     *Outcome
	// trouble is why the last poll has failed.
	trouble error
	// last is what lastLook has found.
	last *TaskInfo
	// missed is when the server first lacked a task from an outbox.
	missed time.Time
}

func (w *waiter) over() bool { return w.gone || w.outcome != nil }

func (w *waiter) tell() {
	if !w.told {
		w.told = true
		w.news <- w
	}
}

func (w *waiter) fail(err error) {
	w.outcome = &Outcome{Err: awaitError(w.ref, err)}
	w.tell()
}

// awaits has the long polls of a client's waiters.
type awaits struct {
	client *Client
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
	pending []*waiter
	polls   map[*awaitPoll]struct{}
	pacing  bool // pending waiters are started in a moment
}

type awaitPoll struct {
	waiters []*waiter
	live    int // of them, those whose callers still wait
	started time.Time
	cancel  context.CancelFunc
}

func (a *awaits) join(waiters []waiter, progress bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var pools []*awaitPool
	for i := range waiters {
		w := &waiters[i]
		if w.ref.Queue == "" {
			w.fail(errNoQueue)
			continue
		}
		pool := a.pool(awaitKey{w.ref.Queue, progress})
		if pool.pending = append(pool.pending, w); len(pool.pending) == 1 {
			pools = append(pools, pool)
		}
	}
	for _, pool := range pools {
		a.tend(pool)
	}
}

func (a *awaits) pool(key awaitKey) *awaitPool {
	if a.pools[key] == nil {
		a.pools[key] = &awaitPool{awaitKey: key, polls: map[*awaitPoll]struct{}{}}
	}
	return a.pools[key]
}

func (a *awaits) leave(waiters []waiter) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range waiters {
		w := &waiters[i]
		if w.gone = true; w.poll != nil {
			if w.poll.live--; w.poll.live == 0 {
				w.poll.cancel()
			}
		}
	}
}

// read returns the news of a waiter: its outcome, or else its progress.
func (a *awaits) read(w *waiter) (*Outcome, *Progress) {
	a.mu.Lock()
	defer a.mu.Unlock()
	w.told = false
	return w.outcome, progressOf(w.progress)
}

// lastLook asks where the first of the open tasks are, since a poll that waits has said nothing of them.
func (a *awaits) lastLook(ctx context.Context, waiters []waiter) {
	c, open := a.client, map[string][]*waiter{}
	size := c.server.last.Load().batchItems(awaitPollTasks)
	a.mu.Lock()
	for i := range waiters {
		if w := &waiters[i]; w.outcome == nil && w.trouble == nil && len(open[w.ref.Queue]) < size {
			open[w.ref.Queue] = append(open[w.ref.Queue], w)
		}
	}
	a.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastLookLimit)
	defer cancel()
	for queue, waiters := range open {
		request := &v1.AwaitTasksRequest{Namespace: c.opts.namespace, Queue: queue, Wait: durationpb.New(0)}
		for _, w := range waiters {
			request.Tasks = append(request.Tasks, &v1.AwaitTasksRequest_Item{Id: w.ref.ID, Key: w.ref.Key})
		}
		response, err := c.tasks.AwaitTasks(ctx, request)
		if err != nil || len(response.GetResults()) != len(waiters) {
			return
		}
		a.mu.Lock()
		for i, r := range response.Results {
			if r.GetTask() != nil {
				waiters[i].last = taskInfoOf(r.GetTask())
			}
		}
		a.mu.Unlock()
	}
}

// giveUp returns the outcome of a waiter whose caller stops because of err.
func (a *awaits) giveUp(w *waiter, err error) Outcome {
	a.mu.Lock()
	defer a.mu.Unlock()
	if w.outcome != nil {
		return *w.outcome
	}
	if w.last != nil {
		err = &TaskPending{w.last, err}
	} else if w.trouble != nil {
		err = fmt.Errorf("%w; the last try: %v", err, reason.From(w.trouble))
	}
	return Outcome{Err: awaitError(w.ref, err)}
}

// tend gives the pending waiters polls, or drops a pool that is not needed. Called with mu held.
func (a *awaits) tend(pool *awaitPool) {
	c := a.client
	if pool.pacing || c.ctx.Err() != nil {
		return
	}
	pending := slices.DeleteFunc(pool.pending, (*waiter).over)
	pool.pending = nil
	if len(pending) == 0 {
		if len(pool.polls) == 0 {
			delete(a.pools, pool.awaitKey)
		}
		return
	}
	many, now, size := len(pool.polls) >= manyAwaitPolls, time.Now(), c.server.last.Load().batchItems(awaitPollTasks)
	var shared []*waiter
	for _, w := range pending {
		if w.alone {
			a.start(pool, []*waiter{w}, now)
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
		c.flights.Add(1)
		go func() {
			defer c.flights.Done()
			pace.Sleep(c.ctx, awaitPace)
			a.mu.Lock()
			defer a.mu.Unlock()
			pool.pacing = false
			a.tend(pool)
		}()
	}
}

// absorb ends quiet polls whose waiters fit into a new one, and appends those.
func (pool *awaitPool) absorb(waiters []*waiter, size int, now time.Time) []*waiter {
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

func (a *awaits) start(pool *awaitPool, waiters []*waiter, now time.Time) {
	ctx, cancel := context.WithCancel(a.client.ctx)
	poll := &awaitPoll{waiters: waiters, live: len(waiters), started: now, cancel: cancel}
	for _, w := range waiters {
		w.poll = poll
	}
	pool.polls[poll] = struct{}{}
	a.client.flights.Add(1)
	go a.run(ctx, pool, poll)
}

// run makes the request of a poll, and repeats it for the tasks that meet trouble.
func (a *awaits) run(ctx context.Context, pool *awaitPool, poll *awaitPoll) {
	c := a.client
	defer c.flights.Done()
	defer poll.cancel()
	tries := c.attempts("await tasks")
	for again := true; again; {
		request := a.request(pool, poll)
		start := time.Now()
		bounded, cancel := context.WithTimeout(ctx, awaitPollWait+polling.Grace)
		response := new(v1.AwaitTasksResponse)
		err := c.hot.Invoke(bounded, v1.TaskService_AwaitTasks_FullMethodName, request, response)
		cancel()
		if err == nil && len(response.Results) != len(request.Tasks) {
			err = errResultCount
		}
		if again, err = a.answered(ctx, pool, poll, response, err, time.Since(start)); again {
			again = tries.again(ctx, err)
		} else {
			tries.end(err)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, ok := pool.polls[poll]; ok {
		delete(pool.polls, poll)
		a.tend(pool)
	}
}

func (a *awaits) request(pool *awaitPool, poll *awaitPoll) *v1.AwaitTasksRequest {
	a.mu.Lock()
	defer a.mu.Unlock()
	request := &v1.AwaitTasksRequest{
		Namespace: a.client.opts.namespace, Queue: pool.queue, Wait: durationpb.New(awaitPollWait), WithProgress: pool.progress,
	}
	for _, w := range poll.waiters {
		request.Tasks = append(request.Tasks, &v1.AwaitTasksRequest_Item{Id: w.ref.ID, Key: w.ref.Key, ProgressAfter: w.progress.GetUpdatedAt()})
	}
	return request
}

// answered hands out the answer to a poll. The waiters that have to pause before the next request stay in the poll, and
// the others that are not done go back to the pool.
func (a *awaits) answered(ctx context.Context, pool *awaitPool, poll *awaitPoll, response *v1.AwaitTasksResponse, err error, took time.Duration) (again bool, _ error) {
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
			cutShort = cutShort && !r.GetDone() && r.GetError() == nil && !(pool.progress && newer(r.GetTask().GetProgress(), w.progress))
		}
	}
	var paused, early []*waiter
	trouble := err
	for i, w := range poll.waiters {
		if w.poll = nil; w.gone {
			continue
		}
		if w.trouble = err; err == nil {
			w.take(response.Results[i], pool.progress)
		}
		switch code := status.Code(w.trouble); {
		case w.outcome != nil:
		case cutShort, a.client.repeats(w.trouble, 1), code == codes.DeadlineExceeded:
			w.poll, paused, trouble = poll, append(paused, w), w.trouble
		case w.mayArrive():
			early = append(early, w)
		case w.trouble == nil:
			pool.pending = append(pool.pending, w)
		case err != nil && len(poll.waiters) > 1 && (code == codes.InvalidArgument || code == codes.Internal):
			w.alone = true
			pool.pending = append(pool.pending, w)
		default:
			w.fail(reason.From(w.trouble))
		}
	}
	if poll.waiters, poll.live = paused, len(paused); len(paused) == 0 {
		delete(pool.polls, poll)
	}
	a.askLater(pool.awaitKey, early)
	a.tend(pool)
	return len(paused) > 0, trouble
}

// take notes what the server has said about the waiter's task.
func (w *waiter) take(r *v1.AwaitTasksResponse_Result, withProgress bool) {
	switch p := r.GetTask().GetProgress(); {
	case r.GetError() != nil:
		w.trouble = reason.FromItem(r.GetError())
	case r.GetDone():
		info := taskInfoOf(r.GetTask())
		w.outcome = &Outcome{info, endError(info)}
		w.tell()
	case withProgress && newer(p, w.progress):
		// Workers repeat their last report.
		last := progressOf(w.progress)
		if w.progress = p; last == nil || last.Text != p.GetText() || last.Fraction != progressOf(p).Fraction {
			w.tell()
		}
	}
}

func newer(p, than *v1.Progress) bool {
	return p != nil && (than == nil || p.GetUpdatedAt().AsTime().After(than.GetUpdatedAt().AsTime()))
}
