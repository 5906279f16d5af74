package partitiontest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Runner drives one partition, as the runner of package matching does.
type Runner struct {
	*partition.Partition
	Queue *Queue
	ID    routing.Partition
	UID   uint64
	// Monotonic is how far the clock that does not jump is ahead of the virtual time, and Jump how far the wall clock is
	// ahead of that one. Monotonic may change only before Load.
	Monotonic, Jump time.Duration
	// Failed says that the partition has failed, and Ended that all its work is over, too. It stays as it is until
	// somebody loads it again.
	Failed, Ended bool
	// DiskFull is what the partition is told of its disks.
	DiskFull bool

	life   int // counts loads, so that what was meant for an earlier one is recognised
	waits  map[*partition.Request]*call
	writes []*Work
	wakeAt int64
	// turns counts those since the virtual time was last another one.
	turns    int
	turnedAt time.Duration
	// What is at other partitions: polls, and the offers at the parent.
	away   map[*partition.Poll]*awayPoll
	offers []*partition.Offer
}

// call is what the driver knows of a request beside the partition.
type call struct {
	number   uint64
	answered bool
	then     func()
	tasks    []Task // that a poll was given by another partition
}

func callOf(r partition.AnyRequest) *call { return r.Base().Caller.(*call) }

// Answered says whether a request has been answered.
func Answered(r partition.AnyRequest) bool { return callOf(r).answered }

// ErrCrashed answers the requests that a partition had when it crashed.
var ErrCrashed = errors.New("the partition's process is gone")

// Now is what the clock shows that does not jump, and Wall the other one.
func (r *Runner) Now() int64  { return r.Queue.Now() + int64(r.Monotonic) }
func (r *Runner) Wall() int64 { return r.Now() + int64(r.Jump) }

// Load takes the partition, from whoever has it, and starts it from what the store has.
func (r *Runner) Load() {
	q := r.Queue
	m, err := q.Store.Take(r.ID, uint64(r.ID.Number)+1)
	check(err)
	from, err := rows.Load(q.Store, m)
	check(err)
	rng := rand.New(rand.NewPCG(q.Seed, uint64(r.ID.Number)<<32|m.RangeID))
	r.Partition = partition.New(r.Now(), r.Wall(), r.ID, q.Settings, q.Limits, q.Forwarding, rng, from)
	r.UseLevel(q.Level)
	r.UID = m.UID
	r.life++
	r.Ended, r.Failed, r.wakeAt, r.writes, r.offers = false, false, 0, nil, nil
	r.waits, r.away = map[*partition.Request]*call{}, map[*partition.Poll]*awayPoll{}
	r.Turn()
}

// Crash loses the partition's memory and loads it again. Of the writes under way the first arrived of them get into the
// store, though nobody hears of it; the others are refused when they come.
func (r *Runner) Crash(arrived int) {
	for _, w := range r.writes[:arrived] {
		if w.Arrive() != nil { // one before it has failed
			break
		}
	}
	waits := r.waits
	r.Load()
	for _, req := range slices.SortedFunc(maps.Keys(waits), func(a, b *partition.Request) int { return cmp.Compare(waits[a].number, waits[b].number) }) {
		req.Err = ErrCrashed
		waits[req].answer()
	}
}

// Writes is how many writes are under way.
func (r *Runner) Writes() int { return len(r.writes) }

// Waiting is how many requests have no answer yet.
func (r *Runner) Waiting() int { return len(r.waits) }

// Step gives one event to the partition, at the time that the clocks show. What follows from it waits for
// the next turn.
func (r *Runner) Step(ev partition.Event) {
	r.Advance(r.Now(), r.Wall())
	r.SetDiskFull(r.DiskFull)
	if req, ok := ev.(partition.AnyRequest); ok && r.waits[req.Base()] == nil {
		r.expect(req, nil)
	}
	r.Partition.Step(ev)
}

// Do is Step and a turn.
func (r *Runner) Do(ev partition.Event) {
	r.Step(ev)
	r.Turn()
}

// Call hands a request over; then, which may be nil, is called when it is answered.
func (r *Runner) Call(req partition.AnyRequest, then func()) {
	r.expect(req, then)
	r.Do(req)
}

func (r *Runner) expect(req partition.AnyRequest, then func()) {
	r.Queue.calls++
	c := &call{number: r.Queue.calls, then: then}
	req.Base().Caller = c
	r.waits[req.Base()] = c
}

func (r *Runner) answer(req *partition.Request, err error) {
	c := r.waits[req]
	if c == nil {
		panic("partitiontest: the partition has answered a request twice")
	}
	delete(r.waits, req)
	req.Err = err
	c.answer()
}

func (c *call) answer() {
	c.answered = true
	if c.then != nil {
		c.then()
	}
}

// maxTurns is how many turns a partition may have at one moment. One that has more keeps its runner busy for nothing,
// and the virtual time would stand still.
const maxTurns = 1_000_000

// Turn lets the partition follow up on the events since the last turn and on the time, and begins the work
// that results.
func (r *Runner) Turn() {
	if now := r.Queue.Clock.Now; now != r.turnedAt {
		r.turnedAt, r.turns = now, 0
	}
	if r.turns++; r.turns > maxTurns {
		panic(fmt.Sprintf("partitiontest: partition %d never sleeps", r.ID.Number))
	}
	r.Advance(r.Now(), r.Wall())
	r.SetDiskFull(r.DiskFull)
	var w partition.Work
	r.Ready(&w)
	if w.Failure != nil && !r.Failed {
		r.Failed = true
		r.breakOff()
	}
	for _, b := range w.Batches {
		r.write(b)
	}
	for _, request := range w.Reads {
		r.read(request)
	}
	for _, request := range w.Forwards {
		r.forward(request)
	}
	if start := r.Queue.StartJob; start != nil {
		for _, j := range w.Jobs {
			r.Queue.Clock.After(0, r.ifAlive(func() { start(r, j) }))
		}
	}
	for _, req := range w.Answers {
		r.answer(req, req.Err)
	}
	if r.Ended = w.Failure != nil && w.Idle; !r.Ended {
		r.sleepUntil(w.Wake)
	}
}

// sleepUntil plans the next turn, unless one is planned that comes no later.
func (r *Runner) sleepUntil(at int64) {
	now := r.Now()
	if r.wakeAt > now && r.wakeAt <= at {
		return
	}
	r.wakeAt = at
	r.Queue.Clock.After(time.Duration(at-now), r.ifAlive(func() {
		if r.wakeAt == at {
			r.Turn()
		}
	}))
}

// after has an event happen once a time has passed, unless the request has been answered by then.
func (r *Runner) after(d time.Duration, req partition.AnyRequest, ev partition.Event) {
	r.Queue.Clock.After(d, r.ifAlive(func() {
		if !Answered(req) {
			r.Do(ev)
		}
	}))
}

// begin leaves it to the queue's options what becomes of a piece of work.
func (r *Runner) begin(w *Work, end func(err error)) {
	w.From, w.end = r, end
	r.Queue.Begin(w)
}

func (r *Runner) write(b *partition.Batch) {
	w := &Work{Kind: Write, What: b}
	r.writes = append(r.writes, w)
	life := r.life
	r.begin(w, func(err error) {
		switch {
		case r.life == life:
			r.wrote()
		case err == nil && w.Arrive() == nil:
			panic("partitiontest: a write of an earlier owner was carried out")
		}
	})
}

// wrote hands over the outcomes of writes. The store carries them out in the order in which they were begun, so a
// success waits for the writes before it. A failure does not, since it may come from anywhere on the way.
func (r *Runner) wrote() {
	for i := 0; i < len(r.writes); {
		w := r.writes[i]
		if !w.over || w.err == nil && i > 0 {
			i++
			continue
		}
		r.writes = slices.Delete(r.writes, i, i+1)
		i = 0
		b := w.What.(*partition.Batch)
		if w.err == nil {
			w.err = w.Arrive()
		}
		if w.err != nil {
			r.Do(partition.WriteFailed{Batch: b, Err: w.err})
			continue
		}
		// Callers hear of it before the partition does, as in a node.
		for _, req := range b.Requests {
			r.answer(req, nil)
		}
		r.Do(partition.Written{Batch: b})
	}
}

func (r *Runner) read(request partition.Read) {
	var result partition.Event
	w := &Work{Kind: Read, What: request}
	w.look = func() partition.Event {
		if result == nil {
			var err error
			result, err = request.Run(r.Queue.Store, r.UID)
			check(err)
		}
		return result
	}
	var failed error
	done := r.ifAlive(func() {
		if failed != nil {
			r.Do(partition.ReadFailed{Err: failed})
			return
		}
		r.Do(w.look())
	})
	r.begin(w, func(err error) { failed = err; done() })
}

// check ends a test whose rows cannot be read: only a bug can make such rows.
func check(err error) {
	if err != nil {
		panic(fmt.Sprintf("partitiontest: %v", err))
	}
}
