package switchyard

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
	"unsafe"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/client/adds"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/taskid"
)

// AddMany adds tasks to a queue. The results are in the order of the tasks.
//
// If some tasks were not added, the error is a *BatchError, and the results say
// which ones and why. Results can also come with another error. A result that
// has neither an ID nor an Err then means that the outcome is unknown.
//
// Many tasks are sent in several requests (see AddBatching), which succeed or
// fail independently. AddMany is not a transaction.
//
// Tasks with keys, unique values or dependencies are added in the order of the
// slice, so their requests are sent one at a time. An invalid task fails alone.
// If one is refused for another reason, so are the later tasks of its key.
func (c *Client) AddMany(ctx context.Context, queue string, tasks []Task) ([]AddResult, error) {
	if len(tasks) == 0 {
		return nil, nil
	}
	if c.opts.addMiddleware != nil {
		return c.wrapAdd(c.addMany)(ctx, queue, tasks)
	}
	return c.addMany(ctx, queue, tasks)
}

func (c *Client) addMany(ctx context.Context, queue string, tasks []Task) ([]AddResult, error) {
	a, err := c.adders.For(queue)
	if err != nil {
		return nil, err
	}
	for i := range tasks {
		if err := c.requireForTask(ctx, &tasks[i]); err != nil {
			return nil, err
		}
	}
	tasks, err = c.encodeTasks(ctx, queue, tasks, c.opts.codecs.Encode)
	if err != nil {
		return nil, err
	}
	m := manyAdds{client: &c.rpc, adder: a, queue: queue, tasks: tasks, results: make([]AddResult, len(tasks))}
	fillIDs(tasks, m.results)
	// What a quota has refused is in the results, whether that was single tasks or whole requests.
	if err := m.run(ctx); err != nil && !errclass.OverQuota(err) {
		return m.finish(addError(ctx, queue, err))
	}
	return m.finish(nil)
}

// fillIDs gives each result its task's id, made where it is missing. The new
// ones share one piece of memory.
func fillIDs(tasks []Task, results []AddResult) {
	missing := 0
	for i := range tasks {
		if results[i].ID = tasks[i].ID; tasks[i].ID == "" {
			missing++
		}
	}
	if missing == 0 {
		return
	}
	text := make([]byte, missing*taskid.Length)
	now := time.Now().UnixNano()
	for i := range results {
		if results[i].ID != "" {
			continue
		}
		id := text[:taskid.Length:taskid.Length]
		text = text[taskid.Length:]
		taskid.Put((*[taskid.Length]byte)(id), now)
		// Nothing writes to these bytes any more.
		results[i].ID = unsafe.String(&id[0], taskid.Length)
	}
}

// manyAdds is one AddMany.
type manyAdds struct {
	client  *rpc.Client
	adder   *adds.Adder
	queue   string
	tasks   []Task
	results []AddResult
	// known[i]: results[i] is final.
	known []bool
	// stopped has the keys of which a task was refused, with its error.
	stopped map[string]error
}

// run sends all tasks, in requests of the allowed size, a few at once.
func (m *manyAdds) run(ctx context.Context) error {
	limits := m.adder.Limits()
	m.known = make([]bool, len(m.tasks))
	// Twice what is on its way, so that the next is encoded meanwhile.
	window := make(chan struct{}, 2*limits.Requests)
	var wg sync.WaitGroup
	var mu sync.Mutex
	var first error
	ctx, cancel := m.client.Bounded(ctx)
	defer cancel()

	send := func(call *adds.Call, items []int, answered func()) {
		if err := m.send(ctx, call, items, answered); err != nil {
			mu.Lock()
			if first == nil || errclass.OverQuota(first) {
				first = err
			}
			mu.Unlock()
		}
	}
	for next := 0; next < len(m.tasks); {
		mu.Lock()
		stop := first
		mu.Unlock()
		if stop != nil {
			for ; next < len(m.tasks); next++ {
				m.refuse(stop, next)
			}
			break
		}
		var call *adds.Call
		var items []int
		call, items, next = m.cut(next)
		if len(items) == 0 {
			call.Recycle()
			continue
		}
		if slices.ContainsFunc(items, func(i int) bool { return m.tasks[i].orderMatters() }) {
			wg.Wait()
			send(call, items, func() {})
			m.stopKeys(items)
			continue
		}
		if next == len(m.tasks) { // the last one needs no goroutine
			send(call, items, func() {})
			break
		}
		window <- struct{}{}
		wg.Add(1)
		go func() {
			defer wg.Done()
			// Tasks that wait for their partition must not hold up the later ones of other partitions.
			leave := sync.OnceFunc(func() { <-window })
			defer leave()
			send(call, items, leave)
		}()
	}
	wg.Wait()
	return first
}

// stopKeys keeps later tasks from overtaking those of items that the caller may want to add again.
func (m *manyAdds) stopKeys(items []int) {
	for _, i := range items {
		if key, err := m.tasks[i].Key, m.results[i].Err; key != "" && err != nil && reason.From(err).Code() != codes.InvalidArgument {
			if m.stopped == nil {
				m.stopped = map[string]error{}
			}
			m.stopped[key] = err
		}
	}
}

// cut encodes tasks from next on until a request is full. Tasks that cannot be
// encoded get their result at once.
func (m *manyAdds) cut(next int) (call *adds.Call, items []int, after int) {
	limits := m.adder.Limits()
	call = m.adder.NewCall(0)
	for ; next < len(m.tasks) && len(items) < limits.Tasks && len(call.Encoded) < limits.Bytes; next++ {
		if len(items) > 0 && call.Dependencies+len(m.tasks[next].After) > api.MaxRequestDependencies {
			break
		}
		if err := m.stopped[m.tasks[next].Key]; err != nil {
			m.results[next].Err, m.known[next] = err, true
		} else if m.encode(call, next) {
			items = append(items, next)
		}
	}
	return call, items, next
}

func (m *manyAdds) encode(call *adds.Call, i int) bool {
	encoded, err := appendTask(call.Encoded, &m.tasks[i], m.results[i].ID)
	if err != nil {
		m.results[i].Err, m.known[i] = err, true
		return false
	}
	call.Encoded = encoded
	call.Dependencies += len(m.tasks[i].After)
	call.Outcomes = append(call.Outcomes, adds.Outcome{})
	return true
}

// send sends the items of call, and again those that failed for a moment. It calls answered once some partitions have
// answered and others are unavailable.
func (m *manyAdds) send(ctx context.Context, call *adds.Call, items []int, answered func()) error {
	var err error
	tries := m.client.Attempts(opAdd)
	defer func() { tries.End(err) }()
	var past errclass.PastTries
	for try := 1; ; try++ {
		call, err = m.adder.Add(ctx, call)
		past.Unsure = past.Unsure || call.Repeated
		if errors.Is(err, adds.ErrAbandoned) {
			err = ctx.Err()
			return past.Explain(err)
		}
		if err != nil {
			if !m.client.Repeats(err, try) || !call.Again(ctx, &tries, err) {
				call.Recycle()
				if !past.Unsure {
					m.refuse(err, items...)
				}
				return past.Explain(err)
			}
			past.Note(err)
			continue
		}
		again := items[:0:0]
		for i, item := range items {
			outcome := &call.Outcomes[i]
			result := &m.results[item]
			*result = addResultOf(outcome, m.queue, &m.tasks[item], result.ID, try > 1 || call.Repeated)
			m.adder.Warn(m.queue, result.ID, result.Warning)
			if errclass.OverQuota(outcome.Err) {
				result.Err = past.Explain(outcome.Err)
			}
			m.known[item] = true
			if m.client.Repeats(outcome.Err, try) {
				again, err = append(again, item), outcome.Err
			} else if outcome.Err != nil && len(again) > 0 && m.tasks[item].refers() {
				// What it waits for may be among those that have to be sent again.
				again = append(again, item)
			}
		}
		outage := m.noteUnavailable(items, &past)
		if outage != nil {
			answered()
		}
		if len(again) == 0 || !call.Again(ctx, &tries, err) {
			call.Recycle()
			return outage
		}
		items = again
		call.Reset(0)
		for _, item := range items {
			past.Note(m.results[item].Err)
			if errclass.RefusedForNow(m.results[item].Err) {
				m.known[item] = false // the next try may add it without an answer
			}
			m.encode(call, item) // it was encoded before
		}
	}
}

// noteUnavailable treats the items of unavailable partitions like a request that has failed whole, and returns the error of one.
func (m *manyAdds) noteUnavailable(items []int, past *errclass.PastTries) (outage error) {
	for _, item := range items {
		if err := m.results[item].Err; err != nil && reason.From(err).Code() == codes.Unavailable {
			past.Note(err)
			m.known[item] = !past.Unsure
			if past.Unsure || errclass.Outage(err) {
				outage = past.Explain(err)
			}
		}
	}
	return outage
}

// refuse makes err the result of items, if it says that its request had no effect.
func (m *manyAdds) refuse(err error, items ...int) {
	if errclass.OverQuota(err) || errclass.RefusedForNow(err) {
		err = reason.From(err)
		for _, item := range items {
			m.results[item].Err, m.known[item] = err, true
		}
	}
}

// finish makes what AddMany returns.
func (m *manyAdds) finish(err error) ([]AddResult, error) {
	failed := BatchError{Total: len(m.results)}
	for i := range m.results {
		if m.known != nil && !m.known[i] {
			m.results[i] = AddResult{}
			continue
		}
		if itemErr := m.results[i].Err; itemErr != nil {
			m.results[i].ID = ""
			if failed.Failed++; failed.First == nil {
				failed.First = itemErr
			}
		}
	}
	if err == nil && failed.Failed > 0 {
		err = &failed
	}
	return m.results, err
}
