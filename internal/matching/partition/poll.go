package partition

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/permits"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/pollers"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Poll leases tasks. It is answered when the leases are durable, or without tasks.
type Poll struct {
	Request
	ready.Selection
	Max       int           // tasks
	LeaseTime time.Duration // 0: each task's own, or else the queue's
	Identity  string        // of the worker
	Version   string        // of the worker, if it says so
	Isolates  bool          // the worker keeps suspects apart; see suspects.go
	// Ref is stored with its leases if it has an ID; see abandoned_polls.go.
	Ref rows.PollRef
	// Heartbeat is every how many seconds the worker promises to extend each lease, or 0. See silence.go.
	Heartbeat int32
	// Waited is how long the poll has waited before it came here. The partition updates it when it sends the poll on.
	Waited time.Duration
	// Granted is the result. The partition keeps no reference to it once the poll is answered.
	Granted []grant
	// Head is a result if there are tasks: the backlog that they have left behind.
	Head routing.Head
	// MaxPerKey is how many consecutive tasks of one group the poll may get; 0 means 1.
	MaxPerKey int32
	reserved  int32 // of Max, for such tasks while they are being read
	// Batches is as in v1.PollTasksRequest. riders counts the granted tasks that share a place in Max with another one.
	Batches map[string]int32
	riders  int32
	// NoWait ends the poll as soon as it is certain that there is nothing for it. A poll that waits ends by CancelPoll.
	NoWait bool
	// Stale is a result: the poll must not go on waiting anywhere. See stale_polls.go.
	Stale bool
	// Abandoned is a result: the worker has given the poll up. Tasks that it brings from another partition must go back.
	Abandoned bool

	waiting    bool  // in the list of waiting polls
	sync       bool  // it was waiting at the end of an earlier turn, so what it gets counts as a sync match
	sent       int64 // when the worker sent it, on the monotonic clock
	prev, next *Poll
	extensions rows.Extensions // see leaseExtensions
	pollRoute
}

func (p *Poll) step(c *Partition) {
	c.fwd.polled(p, c.now)
	c.poll(p)
}

// room returns how many more tasks the poll can take.
func (p *Poll) room() int { return p.Max - len(p.Granted) + int(p.riders-p.reserved) }

// grant is a task that is leased to a poll. Seq and Nonce become part of the lease token.
type grant struct {
	Seq       uint64
	Nonce     uint64
	Attempt   int32  // from 1 on
	Deadline  int64  // monotonic clock, unix nanoseconds
	ReadyAt   int64  // wall clock, unix nanoseconds
	LastError string // of the previous attempt
	Body      []byte // as stored; must not be changed

	MaxAttempts int32
	Batch       int32 // as in v1.LeasedTask, or 0
	Timeout     time.Duration
	// HasCheckpoint says that the store has one for the task.
	HasCheckpoint  bool
	HasSteps       bool
	Suspect, Alone bool // see suspects.go
}

// pollList is a doubly linked list, because polls are often cancelled while they wait, and there may be thousands.
type pollList struct {
	first, last *Poll
	n           int
}

// push adds a poll at the end, except that polls from children come after all others: a worker that polls here is
// served before those that polled elsewhere.
func (l *pollList) push(p *Poll) {
	after := l.last
	// This loop is short, since each child forwards at most one poll for each list of kinds.
	for p.Origin != FromChild && after != nil && after.Origin == FromChild {
		after = after.prev
	}
	l.insert(p, after)
}

// insert adds a poll behind after, or at the front if that is nil.
func (l *pollList) insert(p, after *Poll) {
	p.waiting = true
	p.prev, p.next = after, l.first
	if after != nil {
		p.next = after.next
		after.next = p
	} else {
		l.first = p
	}
	if p.next != nil {
		p.next.prev = p
	} else {
		l.last = p
	}
	l.n++
}

func (l *pollList) remove(p *Poll) {
	if p.prev != nil {
		p.prev.next = p.next
	} else {
		l.first = p.next
	}
	if p.next != nil {
		p.next.prev = p.prev
	} else {
		l.last = p.prev
	}
	p.prev, p.next, p.waiting = nil, nil, false
	l.n--
}

// poll puts a poll in line. match serves it at the end of the turn.
func (c *Partition) poll(p *Poll) {
	p.sent = c.now - int64(p.Waited)
	// An empty answer makes the client poll again, and it then finds the next owner.
	if c.closing {
		c.answerNow(p, nil)
		return
	}
	if c.isAbandoned(p.Ref.ID) {
		c.answerNow(p, ErrPollAbandoned)
		return
	}
	if c.pollers.n >= c.limits.WaitingPolls {
		c.answerNow(p, ErrTooManyPolls)
		return
	}
	c.pollBegan(p)
	c.pollers.push(p)
	if at, ok := c.expiredAt[p.Identity]; ok {
		c.endIfStale(p, at)
	}
	if p.NoWait && p.waiting {
		c.noWaits = append(c.noWaits, p)
	}
}

// eachPoll calls f for the polls that wait here or were sent on from here. f may end its poll.
func (c *Partition) eachPoll(f func(*Poll)) {
	for _, p := range [...]*Poll{c.pollers.first, c.fwd.away.first} {
		for p != nil {
			next := p.next
			f(p)
			p = next
		}
	}
}

// cancelPoll ends a poll, wherever it is.
func (c *Partition) cancelPoll(p *Poll) {
	if p.waiting {
		c.endPoll(p)
		c.answerNow(p, nil)
	} else if p.gone {
		// The other partition may just have leased a task to it, so it is answered when it comes back.
		c.cancelAway(p)
	}
	// Otherwise it has been served, and is answered with its tasks when their leases are durable.
}

// endPoll takes a poll out of line. The caller answers it.
func (c *Partition) endPoll(p *Poll) {
	c.pollers.remove(p)
	c.pollEnded(p)
}

// CancelWorker ends all polls of one worker.
type CancelWorker struct {
	Request
	Identity string
	N        int // result: the number of polls that the worker had here
}

func (w *CancelWorker) step(c *Partition) { c.cancelWorker(w) }

func (c *Partition) cancelWorker(w *CancelWorker) {
	for p := c.pollers.first; p != nil; {
		next := p.next // cancelPoll takes p out of the list
		if p.Identity == w.Identity {
			c.cancelPoll(p)
			w.count(p)
		}
		p = next
	}
	for p := c.fwd.away.first; p != nil; p = p.next {
		if p.Identity == w.Identity {
			c.cancelAway(p)
			w.count(p)
		}
	}
	c.history.Leave(w.Identity)
	c.answerNow(w, nil)
}

// count counts a poll, but only at the partition that the worker polled. Each partition on the way of a forwarded poll
// is asked to cancel it.
func (w *CancelWorker) count(p *Poll) {
	if p.Origin == FromWorker {
		w.N++
	}
}

// close ends all polls and stops handing out tasks.
func (c *Partition) close() {
	c.closing = true
	c.closeForwarding()
	for _, a := range c.takeAwaits() {
		c.answerNow(a, nil)
	}
	for c.pollers.first != nil {
		c.cancelPoll(c.pollers.first)
	}
}

// pollBegan records a poll in the history of pollers. It counts as waiting only at the partition that the worker
// polled. Where it was forwarded to, it only shows that the worker exists.
func (c *Partition) pollBegan(p *Poll) {
	c.history.Began(p.Identity, pollers.Poll{Version: p.Version, Kinds: p.Kinds, OnlyKinds: p.OnlyKinds}, c.now)
	if p.Origin != FromWorker {
		c.history.Ended(p.Identity, c.now)
	}
}

func (c *Partition) pollEnded(p *Poll) {
	if p.Origin == FromWorker {
		c.history.Ended(p.Identity, c.now)
	}
	// A worker that polls here itself and has got tasks may be busy now.
	if c.gate != nil && (p.Origin == FromParent || len(p.Granted) == 0) {
		c.gate.Visited(permits.Taker{Selection: &p.Selection, Room: p.Max, Batches: p.Batches})
	}
	// Only the polls that the parent sends show that an offer was worth it. Ending a stale one counts, because
	// the polls of healthy workers may be in line behind it.
	c.fwd.offerServed = c.fwd.offerServed || p.Origin == FromParent && (len(p.Granted) > 0 || p.Stale)
}
