package matching

import (
	"sync"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
)

// How callers wait for the answers to their requests.

// dones are channels of requests that are over. Each receives once for each request.
var dones = sync.Pool{New: func() any { return make(chan struct{}, 1) }}

// expect prepares a request to be answered.
func expect(r partition.AnyRequest) { r.Base().Caller = dones.Get() }

// newPoll makes a poll that can be forwarded, and prepares it to be answered.
func newPoll(p partition.Poll) *pollCaller {
	c := &pollCaller{Poll: p, done: dones.Get().(chan struct{})}
	c.Caller = c
	return c
}

func doneOf(r *partition.Request) chan struct{} {
	if p, ok := r.Caller.(*pollCaller); ok {
		return p.done
	}
	return r.Caller.(chan struct{})
}

// answerOf receives once, when a request has been answered.
func answerOf(r partition.AnyRequest) <-chan struct{} { return doneOf(r.Base()) }

// reuse keeps the channel of a request for another one. The answer must have been received from it.
func reuse(r partition.AnyRequest) {
	b := r.Base()
	dones.Put(doneOf(b))
	b.Caller = nil
}

// The most frequent requests are used again as a whole. They have fields for every feature, which plain tasks should
// not have to allocate. Polls are not, because a partition may still refer to one that it has answered.
var (
	adds        = sync.Pool{New: func() any { return new(partition.Add) }}
	completions = sync.Pool{New: func() any { return new(partition.Settle) }}
)

// reuseAdd is like reuse, but the caller must not look at the request any more.
func reuseAdd(a *partition.Add) {
	reuse(a)
	for i := range a.Items {
		// Work for tasks with ties can outlast the answer.
		if it := &a.Items[i]; it.Ties != nil || it.Dependencies != nil {
			return
		}
	}
	clear(a.Items)
	*a = partition.Add{Items: a.Items[:0]}
	adds.Put(a)
}

// reuseCompletion is the same for a completion.
func reuseCompletion(c *partition.Settle) {
	reuse(c)
	*c = partition.Settle{}
	completions.Put(c)
}

// answer wakes the caller of a request. It never blocks, since a request is answered once.
func answer(r *partition.Request, err error) {
	r.Err = err
	doneOf(r) <- struct{}{}
}
