package calls

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// waitingCall is a call whose caller is waiting. The table's lock guards what changes.
type waitingCall struct {
	id       routing.CallID
	queue    string
	request  *v1.CallRequest
	size     int // of the encoded request
	deadline time.Time
	taken    bool // a worker has it
	settled  bool
	done     chan struct{}
	answer   *v1.CallResponse
	err      error
}

// callPoll is a poll for calls.
type callPoll struct {
	max      int
	identity string
	ended    bool // with its worker
	done     chan struct{}
	calls    []*waitingCall
	over     bool
	err      error
}

// callLine is what waits at one partition.
type callLine struct {
	calls     []*waitingCall
	polls     []*callPoll
	forwarded bool // a poll is at the parent
}

// callTable holds the calls of all partitions of an engine.
type callTable struct {
	pollBytes int // see partition.Limits.PollBytes

	mu       sync.Mutex
	lines    map[routing.Partition]*callLine
	taken    map[routing.CallID]takenCall
	stopping bool
}

type takenCall struct {
	call *waitingCall
	at   routing.Partition
}

func (t *callTable) line(id routing.Partition) *callLine {
	l := t.lines[id]
	if l == nil {
		if t.lines == nil {
			t.lines, t.taken = map[routing.Partition]*callLine{}, map[routing.CallID]takenCall{}
		}
		l = &callLine{}
		t.lines[id] = l
	}
	return l
}

func (t *callTable) tidy(id routing.Partition, l *callLine) {
	if len(l.calls)+len(l.polls) == 0 && !l.forwarded {
		delete(t.lines, id)
	}
}

// match gives waiting calls to waiting polls.
func (t *callTable) match(id routing.Partition, l *callLine) {
	for len(l.calls) > 0 && len(l.polls) > 0 {
		p := l.polls[0]
		n := t.fitting(l.calls[:min(p.max, len(l.calls))])
		for _, c := range l.calls[:n] {
			c.taken = true
			t.taken[c.id] = takenCall{c, id}
			p.calls = append(p.calls, c)
		}
		l.calls = append(l.calls[:0:0], l.calls[n:]...)
		t.endPoll(l, p)
	}
}

// fitting returns how many of the calls fit into one response. The first always does, or it would block the others.
func (t *callTable) fitting(calls []*waitingCall) int {
	bytes := 0
	for i, c := range calls {
		if bytes += c.size; i > 0 && bytes > t.pollBytes {
			return i
		}
	}
	return len(calls)
}

func (t *callTable) endPoll(l *callLine, p *callPoll) {
	for i, q := range l.polls {
		if q == p {
			l.polls = append(l.polls[:i:i], l.polls[i+1:]...)
			break
		}
	}
	if !p.over {
		p.over = true
		close(p.done)
	}
}

// settle ends a call, once.
func (t *callTable) settle(c *waitingCall, answer *v1.CallResponse, err error) {
	if c.settled {
		return
	}
	c.settled, c.answer, c.err = true, answer, err
	delete(t.taken, c.id)
	close(c.done)
}

// put queues a call or hands it over; false when it should go to the parent instead.
func (t *callTable) put(id routing.Partition, c *waitingCall, mayWait bool) (ok bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopping {
		return false, background.ErrStopping
	}
	l := t.line(id)
	defer t.tidy(id, l)
	switch {
	case len(l.polls) == 0 && !mayWait:
		return false, nil
	case len(l.calls) >= maxWaitingCalls:
		return false, reason.New(codes.ResourceExhausted, reason.Overloaded, map[string]string{"queue": id.Queue},
			"%d calls are waiting for a worker of queue %q, which is the limit; start more workers, or make fewer calls", maxWaitingCalls, id.Queue)
	}
	l.calls = append(l.calls, c)
	t.match(id, l)
	return true, nil
}

// giveUp ends a call that has timed out or whose caller has left.
func (t *callTable) giveUp(id routing.Partition, c *waitingCall, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.lines[id]; l != nil {
		for i, q := range l.calls {
			if q == c {
				l.calls = append(l.calls[:i:i], l.calls[i+1:]...)
				break
			}
		}
		t.tidy(id, l)
	}
	t.settle(c, nil, err)
}

// errCallAgain makes the caller route a call again.
var errCallAgain = errors.New("matching: call was not started")

// putBack requeues calls that a worker took but did not start. Below the root they are routed again.
func (t *callTable) putBack(id routing.Partition, calls []*waitingCall) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.line(id)
	_, up := id.Parent()
	var again []*waitingCall
	for _, c := range calls {
		switch {
		case c.settled:
		case up:
			t.settle(c, nil, errCallAgain)
		default:
			c.taken = false
			delete(t.taken, c.id)
			again = append(again, c)
		}
	}
	l.calls = append(again, l.calls...)
	t.match(id, l)
	t.tidy(id, l)
}

// Stop ends all calls and polls, and refuses new ones.
func (svc *Service) Stop() {
	t := &svc.table
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopping = true
	for id := range t.lines {
		t.drop(id, background.ErrStopping)
	}
	for _, c := range t.taken {
		t.settle(c.call, nil, background.ErrStopping)
	}
}

// DropNotOwned ends the calls and polls at partitions that have moved to other nodes.
func (svc *Service) DropNotOwned() {
	t := &svc.table
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range t.lines {
		if !svc.Owns(id) {
			t.drop(id, background.ErrNotOwned)
		}
	}
}

func (t *callTable) drop(id routing.Partition, err error) {
	l := t.lines[id]
	for _, c := range l.calls {
		t.settle(c, nil, err)
	}
	l.calls = nil
	for len(l.polls) > 0 {
		l.polls[0].err = err
		t.endPoll(l, l.polls[0])
	}
	t.tidy(id, l)
}

// poll queues a poll for calls, or says that it should be forwarded to the parent.
func (t *callTable) poll(id routing.Partition, identity string, most int, mayWait bool, limit int) (p *callPoll, forward bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopping {
		return nil, false, background.ErrStopping
	}
	l := t.line(id)
	defer t.tidy(id, l)
	if len(l.polls) >= limit {
		return nil, false, background.TooManyPolls(id, limit)
	}
	if _, up := id.Parent(); up && !l.forwarded && len(l.calls) == 0 {
		l.forwarded = true
		return nil, true, nil
	}
	p = &callPoll{max: most, identity: identity, done: make(chan struct{})}
	l.polls = append(l.polls, p)
	t.match(id, l)
	if !mayWait {
		t.endPoll(l, p)
	}
	return p, false, nil
}

// forwardedBack notes that a partition has no poll at its parent any more; the next one that
// waits goes there.
func (t *callTable) forwardedBack(id routing.Partition) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.line(id)
	l.forwarded = false
	if len(l.polls) > 0 {
		p := l.polls[0]
		p.over = true // see wait
		l.polls = l.polls[1:]
		close(p.done)
	}
	t.tidy(id, l)
}

// wait waits for a poll's end. again says that it was taken out of the line to be forwarded.
func (t *callTable) wait(ctx context.Context, id routing.Partition, p *callPoll, d time.Duration) (again bool, err error) {
	timer := time.NewTimer(max(d, 0))
	defer timer.Stop()
	over := false
	select {
	case <-p.done:
	case <-timer.C:
		over = true
	case <-ctx.Done():
	}
	t.mu.Lock()
	if l := t.lines[id]; l != nil {
		t.endPoll(l, p)
		t.tidy(id, l)
	}
	calls, err, ended := p.calls, p.err, p.ended
	t.mu.Unlock()
	switch {
	case ctx.Err() != nil:
		t.putBack(id, calls)
		return false, ctx.Err()
	case len(calls) > 0 || over || d <= 0 || ended:
		return false, nil
	case err != nil:
		return false, err
	}
	return true, nil
}

// EndPolls ends a worker's polls at one partition and returns how many.
func (svc *Service) EndPolls(id routing.Partition, identity string) (n int32) {
	t := &svc.table
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.lines[id]
	if l == nil {
		return 0
	}
	for _, p := range slices.Clone(l.polls) {
		if p.identity == identity {
			p.ended = true
			t.endPoll(l, p)
			n++
		}
	}
	t.tidy(id, l)
	return n
}

// tooLate returns the error for a call that has timed out.
func (t *callTable) tooLate(c *waitingCall) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !c.taken {
		return reason.New(codes.DeadlineExceeded, reason.NoPoller, map[string]string{"queue": c.queue},
			"no worker of queue %q took the call in time; start a worker that serves calls, or more of them", c.queue)
	}
	return reason.New(codes.DeadlineExceeded, reason.CallTimedOut, map[string]string{"queue": c.queue},
		"a worker of queue %q took the call but did not answer in time", c.queue)
}

func (t *callTable) answer(id routing.Partition, call routing.CallID, a *v1.AnswerCallsRequest_Answer, identity string) bool {
	t.mu.Lock()
	c, ok := t.taken[call]
	if !ok || c.at != id {
		t.mu.Unlock()
		return false
	}
	if a.GetDeclined() {
		t.mu.Unlock()
		t.putBack(id, []*waitingCall{c.call})
		return true
	}
	answer := &v1.CallResponse{Identity: identity, Error: a.GetError()}
	if answer.Error == "" {
		answer.Payload, answer.PayloadFormat = a.GetPayload(), a.PayloadFormat
	}
	t.settle(c.call, answer, nil)
	t.mu.Unlock()
	return true
}

// Stats counts what a Service has in memory.
type Stats struct{ Partitions, Calls, Polls, Taken int }

// Stats returns the present counts.
func (svc *Service) Stats() Stats {
	t := &svc.table
	t.mu.Lock()
	defer t.mu.Unlock()
	s := Stats{Partitions: len(t.lines), Taken: len(t.taken)}
	for _, l := range t.lines {
		s.Calls, s.Polls = s.Calls+len(l.calls), s.Polls+len(l.polls)
	}
	return s
}
