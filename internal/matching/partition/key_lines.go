package partition

import (
	"maps"
	"math"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/keys/keygate"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Tasks leave the lines of their keys after a read of the store. One round of reads is under way at a time.
// A key takes part once the change that woke it is durable. Tasks that have changed since are read again.

// lineReads is the state of these reads.
type lineReads struct {
	reading int    // reads under way
	from    uint64 // the newest durable batch when their round began
	done    uint64 // rounds that have ended
	inVain  int    // rounds since a slot was freed or a task left its line
	// changed has the tasks whose last change a read may miss, with a batch that is no earlier than that change.
	changed map[uint64]uint64
	// runs wait for a read, or are part of the round under way; see key_runs.go.
	runs      []groupRun
	pollBytes int // of the bodies that their polls have so far
	// askers are requests that wait until slots have been handed on.
	askers []asker
}

type asker struct {
	request AnyRequest
	until   uint64 // a value of done
}

const (
	// lineTasks bounds the tasks that one round asks for, and keyTasks those of one key.
	lineTasks = 1024
	keyTasks  = 256
	// readKeys is how many keys share a read, unless a round would then have more than keyReads. In a cluster each key
	// costs round trips, which must not all follow one another. But the first keys of a read cost the store the most.
	readKeys = 32
	keyReads = 16
	// patience is for how many rounds a request waits, in a partition where they never stop. It covers the writes that
	// were under way when the request came, and a repetition.
	patience = 8
)

// readLines asks for the fronts of some lines: of keys, or if that is nil, of the first runs.
type readLines struct {
	reads []rows.LineRead
	keys  []*keygate.Key // only for the partition to look into
	bytes int
}

// foundLines answers readLines. It has fewer lines than were asked for if they were too large.
type foundLines struct {
	readLines
	lines [][]rows.InLine
}

func (e foundLines) step(c *Partition) { c.gotLines(e) }

func (r readLines) Run(v rows.View, uid uint64) (Event, error) {
	lines, err := rows.ReadLines(v, uid, r.reads, r.bytes)
	return foundLines{r, lines}, err
}

// ReadsLines reports whether a read is one of these, of which a partition has many under way at once.
func ReadsLines(r Read) bool {
	_, ok := r.(readLines)
	return ok
}

func (c *Partition) linesBusy() bool {
	return c.lines.reading > 0 || len(c.lines.runs) > 0 || c.keys.Queued() && !c.closing
}

// linesMoving reports whether a task may be about to get a free slot. A stream of adds to blocked groups causes
// reads too, and must not keep polls waiting.
func (c *Partition) linesMoving() bool { return c.linesBusy() && c.lines.inVain < patience }

// touchLine records a change of a task for the reads of lines.
func (c *Partition) touchLine(seq uint64) {
	// Otherwise, the next read begins when this change is durable.
	if c.linesBusy() {
		if c.lines.changed == nil {
			c.lines.changed = map[uint64]uint64{}
		}
		c.lines.changed[seq] = c.batches + 1 // the change may not have opened its batch yet
	}
}

// planLines begins a round if keys or polls are waiting for one.
func (c *Partition) planLines() {
	s := &c.lines
	// Raising a limit can release a million tasks, faster than they can be written.
	if !c.linesBusy() || s.reading > 0 || c.pendingBytes > c.limits.PendingBytes {
		return
	}
	durable := c.durable
	// A batch that stays empty is never written.
	if c.inFlight+len(c.pending) == 0 {
		durable = math.MaxUint64
	}
	c.readKeyLines(durable)
	runs, tasks := readLines{bytes: c.limits.PollBytes}, 0
	for _, run := range s.runs {
		if run.batch > durable || tasks >= lineTasks {
			break
		}
		runs.reads, tasks = append(runs.reads, run.read(c.queue.SkipDead)), tasks+run.tasks
	}
	// If all keys have turned out to need nothing, an empty read brings the turn in which those who waited are answered.
	if tasks > 0 || !c.linesBusy() {
		s.reading, c.reads = s.reading+1, append(c.reads, runs)
	}
	if s.reading > 0 {
		s.from = c.durable
		maps.DeleteFunc(s.changed, func(_, batch uint64) bool { return batch <= durable })
	}
}

// readKeyLines asks for the lines of the keys whose changes are durable.
func (c *Partition) readKeyLines(durable uint64) {
	var all readLines
	for tasks := 0; tasks < lineTasks && !c.closing; {
		k, read := c.keys.Next(durable)
		if k == nil {
			break
		}
		read.Tasks, read.SkipDead = min(read.Tasks, keyTasks), c.queue.SkipDead
		all.reads, all.keys, tasks = append(all.reads, read), append(all.keys, k), tasks+read.Tasks
	}
	n := len(all.keys)
	// Behind a full round, there may be keys that have waited all along.
	if n == lineTasks {
		c.lines.inVain = 0
	}
	reads := min((n+readKeys-1)/readKeys, keyReads)
	for i := range reads {
		from, to := i*n/reads, (i+1)*n/reads
		c.reads = append(c.reads, readLines{all.reads[from:to], all.keys[from:to], 1 + c.limits.PollBytes/reads})
	}
	c.lines.reading = reads
}

func (c *Partition) gotLines(r foundLines) {
	if !c.ended() {
		return
	}
	s := &c.lines
	if r.keys == nil {
		for i, line := range r.lines {
			c.finishRun(s.runs[i], line)
		}
		// Runs that did not fit into the read stay at the front for the next round.
		s.runs = slices.Delete(s.runs, 0, len(r.lines))
	}
	for i, k := range r.keys {
		current := i < len(r.lines) && c.advanceLine(k, r.lines[i], func(t *rows.InLine) bool { return c.admit(k, t) })
		// A wake-up during the read was only noted. If it were dropped here, the key could stay idle with a free slot
		// forever.
		if again := c.keys.Done(k); again || !current {
			c.keys.Wake(k, c.batches)
		}
	}
	if s.reading--; s.reading == 0 {
		s.done++
		s.inVain++
	}
	if !c.linesBusy() {
		// The next read begins after all changes so far are durable, so it cannot miss them.
		s.inVain, s.changed = 0, nil
	}
}

// advanceLine hands the tasks at the front of a line to take, until that refuses one or the line is blocked. It reports
// whether the read was still current.
func (c *Partition) advanceLine(k *keygate.Key, line []rows.InLine, take func(*rows.InLine) bool) bool {
	for i := range line {
		t := &line[i]
		// Skipping the task would let those behind it overtake it.
		if _, changed := c.lines.changed[t.Seq]; changed {
			return false
		}
		if t.Body != nil {
			t.Body = c.replaced.current(t.Seq, t.Body)
		}
		if t.Dead && c.queue.SkipDead {
			// Otherwise every later read would have to pass it again. A redrive restores its place.
			c.leaveGroup(c.open(), k, t.Seq)
		} else if t.Body == nil || !take(t) {
			// Whatever ends the wait of this task wakes the key.
			break
		}
		c.lines.inVain = 0
	}
	return true
}

// admit gives the first task in line a slot and makes it ready, if there is still room.
func (c *Partition) admit(k *keygate.Key, t *rows.InLine) bool {
	// The limit may have been lowered during the read, or a more urgent task may have arrived.
	if c.keys.Room(k, t.Constraints.Lane) == 0 {
		return false
	}
	b, h, before := c.open(), &t.Held, c.lookups.LastChange(t.Seq)
	c.takeKeySlot(t.Constraints)
	c.leaveState(b, &t.StoredTask)
	c.keys.Reached(k, h.Place)
	// The backlog cannot record attempts, and its reads would ignore a task that has only just left it.
	if _, hidden := c.removedFresh[t.Seq]; hidden || t.Started() || h.Attempt > 0 {
		u := c.schedule(b, t.Seq, c.timerTimes().On(h.At), rows.Scheduled{Admitted: true, Attempt: h.Attempt, LastError: h.LastError})
		u.Size = int32(t.Size)
		return true
	}
	// Unlike the timer index, the backlog keeps priority and fairness among any number of ready tasks.
	priority, fairKey, weight := rows.BodyShare(t.Body)
	loc := rows.Location{Priority: priority, Pass: c.ready.AssignPass(&b.Batch, priority, fairKey, weight)}
	b.MoveBody(t.Loc, loc, c.m.UID, t.Seq, t.Body)
	// A body in the backlog can be found only by its position, which the id row has to follow.
	b.PutID(c.m.UID, t.ID, &rows.IDRow{Seq: t.Seq, AddedAt: t.AddedAt, Loc: loc, Sequence: t.Constraints.Sequence, AdmittedAt: c.wall})
	c.m.Count(priority, 1)
	c.lookups.Admit(t.Seq, before, loc, fairKey)
	c.ready.AddFresh(ready.Task{Seq: t.Seq, Loc: loc, ReadyAt: t.AddedAt, Body: t.Body, Batch: b.number}, fairKey, weight, c.turn())
	return true
}

// waitsForLines holds back a question about the tasks of the partition while slots are being handed on. Otherwise a key
// would seem to be stuck right after one of its tasks was completed.
func (c *Partition) waitsForLines(ev AnyRequest) bool {
	if !c.linesMoving() {
		return false
	}
	_, asks := ev.(*Describe)
	if b, ok := ev.(*Barrier); ok {
		// A barrier that confirms a placement holds up adds elsewhere, and does not care about states.
		asks = b.Placement == 0
	}
	if asks {
		c.lines.askers = append(c.lines.askers, asker{ev, c.lines.done + patience})
	}
	return asks
}

// resumeAskers takes up the requests that waitsForLines has held back for long enough.
func (c *Partition) resumeAskers() {
	for s := &c.lines; len(s.askers) > 0 && (!c.linesMoving() || s.askers[0].until <= s.done); {
		if r := s.askers[0].request; !c.waitsForExpiry(r) {
			r.step(c)
		}
		s.askers[0], s.askers = asker{}, s.askers[1:]
	}
}

// requests returns the requests that wait for a read of lines, each once.
func (s *lineReads) requests() (all []AnyRequest) {
	for _, run := range s.runs {
		all = append(all, run.poll)
	}
	for _, a := range s.askers {
		all = append(all, a.request)
	}
	// The runs of a poll are next to each other.
	return slices.Compact(all)
}
