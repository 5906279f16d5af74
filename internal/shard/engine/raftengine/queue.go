package raftengine

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// window is how many proposals Raft holds at once. It is the capacity of Raft's own queue
// (MaxAppendEntries), so handing one over never blocks, although it happens under the lock of this
// queue. All others wait here. That costs no throughput, because a full window goes to the disk
// with one sync anyway.
const window = 256

// proposal is a command that has not been answered yet.
type proposal struct {
	// head is the encoded head of the command's log entry. Its address also identifies the
	// proposal: on the member that proposed a command, Raft passes this very slice back to the fsm.
	head []byte
	args []byte
	done func([]byte, error)
	// future is answered when Raft no longer uses head and args.
	future raft.ApplyFuture
}

var proposals = sync.Pool{New: func() any { return &proposal{head: make([]byte, 0, 64)} }}

// recycle returns an answered proposal to the pool.
func (p *proposal) recycle() {
	p.args, p.done, p.future = nil, nil, nil
	proposals.Put(p)
}

// queue holds the proposals in flight in log order: first those that Raft has, then those that wait
// for room in the window.
type queue struct {
	mu   sync.Mutex
	send func(*proposal) raft.ApplyFuture
	// ring holds count slots, starting at head. Raft has the first sent of them. Some of these may
	// be empty (nil), because their proposals were answered before an earlier one; gaps counts
	// them. The first slot is never empty, see punch.
	ring                    []*proposal
	head, count, sent, gaps int
	// taken counts the proposals that the fsm has taken out of the ring and not answered yet.
	taken    int
	bytes    int64
	maxCount int
	maxBytes int64
	// refuse returns the error for new proposals. It is nil while they are accepted.
	refuse func() error
	// closed makes refuse final.
	closed bool
	// paused holds proposals back from Raft. settled is closed once Raft has none left.
	paused  bool
	settled chan struct{}
	// holds counts the calls of hold without a release.
	holds atomic.Int32
	// syncing says that Raft has begun to store proposals; see beginSync.
	syncing atomic.Bool
	// replicating says that they go to replicas too; see gather.go.
	replicating atomic.Bool
	gather      gather
	throttle    throttle
	// idle is closed when nothing is in flight any more; Close waits for it.
	idle chan struct{}
}

func newQueue(maxCount int, maxBytes int64, send func(*proposal) raft.ApplyFuture) *queue {
	return &queue{
		send: send, maxCount: maxCount, maxBytes: maxBytes, ring: make([]*proposal, 64),
		refuse: always(&shard.Error{Code: shard.MissingMaster, Reason: "the store is starting"}),
	}
}

func always(err error) func() error { return func() error { return err } }

func (q *queue) at(i int) **proposal { return &q.ring[(q.head+i)&(len(q.ring)-1)] }

// add stamps a command with the time and queues it. Commands reach the log in the order of the
// calls. With first, the command is accepted even while others are refused.
func (q *queue) add(cmd *engine.Command, clock *stamp, first bool, done func([]byte, error)) error {
	size := int64(len(cmd.Args))
	q.mu.Lock()
	defer q.mu.Unlock()
	if !first {
		if q.refuse != nil {
			return q.refuse()
		}
		// A command above the byte limit is accepted when it is alone. Otherwise it could never
		// run.
		inFlight := q.live()
		if inFlight >= q.maxCount || (q.bytes+size > q.maxBytes && inFlight > 0) {
			return &shard.Error{Code: shard.Overloaded, Bucket: cmd.Bucket}
		}
	}
	p := proposals.Get().(*proposal)
	// The time is taken under the lock that decides the order, so times never decrease along the
	// log.
	cmd.Time = clock.next()
	p.head = engine.AppendHead(p.head[:0], cmd)
	p.args, p.done = cmd.Args, done
	if q.count == len(q.ring) {
		q.grow()
	}
	*q.at(q.count) = p
	q.count++
	q.bytes += size
	q.pump()
	return nil
}

func (q *queue) grow() {
	// The length stays a power of two, because at uses it as a mask.
	ring := make([]*proposal, 2*len(q.ring))
	for i := range q.count {
		ring[i] = *q.at(i)
	}
	q.ring, q.head = ring, 0
}

// live counts the proposals in flight.
func (q *queue) live() int { return q.count - q.gaps + q.taken }

// pump hands waiting proposals to Raft while the window has room.
func (q *queue) pump() {
	if q.paused || q.holds.Load() > 0 || (q.syncing.Load() && q.sent > q.gaps) || q.gathers() {
		return
	}
	// Proposals beyond the window stay here, where they can still be failed with the certainty that nothing was done.
	for q.sent < q.count && q.sent-q.gaps+q.taken < window {
		p := *q.at(q.sent)
		if q.throttled(p) {
			return
		}
		p.future = q.send(p)
		q.sent++
	}
}

// match takes the proposals of log entries out of the ring and appends them to out. An entry that
// was not proposed here, or not in this run of the process, gets nil.
func (q *queue) match(logs []*raft.Log, out []*proposal) []*proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, l := range logs {
		var p *proposal
		if q.sent > 0 && l.Type == raft.LogCommand && len(l.Extensions) > 0 {
			// Entries come in the order in which they were proposed, so this is nearly always the
			// first slot. Raft has refused the proposals that are skipped; stepDown answers them.
			for i := range q.sent {
				if slot := *q.at(i); slot != nil && &slot.head[0] == &l.Extensions[0] {
					p = slot
					q.punch(i)
					q.taken++
					break
				}
			}
		}
		out = append(out, p)
	}
	// The next sync overlaps with applying these.
	q.syncing.Store(false)
	q.beginGather()
	q.pump()
	return out
}

// punch empties slot i, one of those that Raft has.
func (q *queue) punch(i int) {
	*q.at(i) = nil
	q.gaps++
	// Leading empty slots are given back at once. So the first slot always has a proposal, and
	// match finds the next one there instead of searching past slots that were answered out of
	// order.
	for q.sent > 0 && *q.at(0) == nil {
		q.head = (q.head + 1) & (len(q.ring) - 1)
		q.count--
		q.sent--
		q.gaps--
	}
}

// finish answers the proposers of applied commands.
func (q *queue) finish(results []result) {
	q.mu.Lock()
	q.taken -= len(results)
	for i := range results {
		q.bytes -= int64(len(results[i].p.args))
	}
	// Raft gets its next commands first, so that the disk is busy while the callers are being
	// answered.
	q.pump()
	wake := q.wakeLocked()
	q.mu.Unlock()
	// Without the lock, because a caller may propose its next command from within done.
	for i := range results {
		r := &results[i]
		done := r.p.done
		r.p.recycle()
		done(r.value, r.err)
	}
	// Last, because Close takes idle to mean that every caller has its answer.
	wake.wake()
}

// wakeups are channels to close once the lock is released and the proposers have their answers.
type wakeups [2]chan struct{}

func (w wakeups) wake() {
	for _, c := range w {
		if c != nil {
			close(c)
		}
	}
}

// wakeLocked returns the channels whose condition now holds, and forgets them.
func (q *queue) wakeLocked() (w wakeups) {
	if q.idle != nil && q.live() == 0 {
		w[0], q.idle = q.idle, nil
	}
	if q.settled != nil && q.sent-q.gaps+q.taken == 0 {
		w[1], q.settled = q.settled, nil
	}
	return w
}

// open accepts proposals from now on. All of them get times that are not before at.
func (q *queue) open(clock *stamp, at int64) {
	q.mu.Lock()
	// Both under one lock: a command that slipped in between would get a time before that of
	// commands which an earlier master has already applied.
	clock.catchUp(at)
	if !q.closed {
		q.refuse = nil
	}
	q.mu.Unlock()
}

// close refuses new proposals with err, and returns a channel that is closed once those in flight
// have been answered.
func (q *queue) close(err error) <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.refuse, q.closed = always(err), true
	idle := make(chan struct{})
	if q.live() == 0 {
		close(idle)
	} else {
		q.idle = idle
	}
	return idle
}

// pause holds proposals back and returns a channel that is closed once Raft has none left. resume
// lets them go on.
func (q *queue) pause() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.paused = true
	settled := make(chan struct{})
	if q.sent-q.gaps+q.taken == 0 {
		close(settled)
	} else {
		q.settled = settled
	}
	return settled
}

func (q *queue) resume() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.paused = false
	q.pump()
}

// hold keeps proposals from Raft until release is called. It takes no lock, because it runs on the goroutine
// that pump sends to.
func (q *queue) hold() { q.holds.Add(1) }

// beginSync keeps further proposals from Raft until those that it is storing reach the fsm. They then share the next sync. Raft itself
// would choose at random between committing these entries and storing the next ones, and so make callers wait for a sync that is not theirs.
func (q *queue) beginSync() { q.syncing.Store(true) }

func (q *queue) release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.holds.Add(-1)
	q.pump()
}

// sentProposal is a proposal that was with Raft when mastership was lost.
type sentProposal struct {
	p *proposal
	f raft.ApplyFuture
}

// demote ends the proposing when mastership is lost. It refuses new proposals, refuses those that
// wait here, and returns those that Raft has.
func (q *queue) demote(refuse func() error) []sentProposal {
	q.mu.Lock()
	q.paused = false
	if !q.closed {
		q.refuse = refuse
	}
	// Only Raft knows what became of the proposals that it has: some may be committed, by this
	// master or the next one. They stay in the ring, because the fsm may still apply and answer
	// them.
	sent := make([]sentProposal, 0, q.sent-q.gaps)
	for i := range q.sent {
		if p := *q.at(i); p != nil {
			sent = append(sent, sentProposal{p, p.future})
		}
	}
	// The others never reached the log. Their callers get an answer that makes it safe to go to the
	// new master.
	waiting := q.cutLocked(q.sent)
	wake := q.wakeLocked()
	q.mu.Unlock()
	for _, p := range waiting {
		done := p.done
		p.recycle()
		done(nil, refuse())
	}
	wake.wake()
	return sent
}

// abandon answers the proposals that Raft has with err, although they may still take effect. They keep their places, because Raft
// still uses them. Their arguments must not be the callers' own.
func (q *queue) abandon(err error) {
	var waiting []func([]byte, error)
	q.mu.Lock()
	for i := range q.sent {
		if p := *q.at(i); p != nil {
			waiting = append(waiting, p.done)
			p.done = func([]byte, error) {}
		}
	}
	q.mu.Unlock()
	for _, done := range waiting {
		done(nil, err)
	}
}

// cutLocked removes the proposals from slot from onwards and returns them.
func (q *queue) cutLocked(from int) []*proposal {
	cut := make([]*proposal, 0, q.count-from)
	for i := from; i < q.count; i++ {
		slot := q.at(i)
		if *slot == nil {
			q.gaps--
			continue
		}
		cut = append(cut, *slot)
		q.bytes -= int64(len((*slot).args))
		*slot = nil
	}
	q.count, q.sent = from, min(from, q.sent)
	return cut
}

// lose answers a proposal that Raft has dropped without applying it here, unless the fsm has
// answered it already.
func (q *queue) lose(s sentProposal, err error) {
	q.mu.Lock()
	found := false
	// Proposals are reused, so the same pointer may by now be another command. Only the future
	// tells them apart.
	for i := range q.sent {
		if p := *q.at(i); p == s.p && p.future == s.f {
			found = true
			q.bytes -= int64(len(p.args))
			q.punch(i)
			q.pump()
			break
		}
	}
	wake := q.wakeLocked()
	q.mu.Unlock()
	if found {
		done := s.p.done
		s.p.recycle()
		done(nil, err)
	}
	wake.wake()
}

// abort refuses all further proposals and answers those that wait here with err. With sent, it also
// answers those that Raft has, which may or may not take effect. For that Raft must have stopped:
// until then it may be reading their arguments, which belong to the callers again after the answer.
func (q *queue) abort(err error, sent bool) {
	q.mu.Lock()
	q.refuse, q.closed = always(err), true
	from := q.sent
	if sent {
		from = 0
	}
	dropped := q.cutLocked(from)
	wake := q.wakeLocked()
	q.mu.Unlock()
	// The callbacks run outside the lock, because they may propose again.
	for _, p := range dropped {
		p.done(nil, err)
	}
	wake.wake()
}

func (q *queue) inFlight() (int, int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.live(), q.bytes
}
