package forecast

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/observe/meter"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Source is a partition to be surveyed.
type Source struct {
	View     rows.View
	Meta     *rows.Meta // from the same view
	Limits   *Limits
	Activity meter.Activity
	// Now is the wall clock, and Drift how far that is ahead of the partition's clock, both in nanoseconds.
	Now, Drift int64
	// Rows limits the rows read from each of the backlog, the timer indexes, the keys and the task's line. The rest of the
	// backlog is sampled. With 0, the survey has only counts.
	Rows int
	// Task is the target, if it is in this partition.
	Task *rows.Found
}

const (
	// keptStreams limits the streams that are summarised separately, besides the task's own.
	keptStreams = 12
	// keptGroups bounds the entries for leases, and those for scheduled tasks.
	keptGroups = 64
	// keptOwn limits the tasks with the target's key that keep their exact positions.
	keptOwn = 16
	// keptLine limits the stream lookups per line.
	keptLine = 32
	// keptParents bounds Task.Parents.
	keptParents = 8
)

// reader builds a survey.
type reader struct {
	Source
	survey  Survey
	streams map[streamID]*builder
	order   []*builder // as they were found
	mine    *builder   // that of the task
	leased  map[uint64]bool

	// followers is by key. Keys that are missing have usualFollowers.
	followers      map[string]float64
	usualFollowers float64

	// anchor is the backlog position that matters most: the task's own, or that of the head of its group.
	anchor  *rows.Position
	headSeq uint64
	inLine  []uint64 // the first tasks in its line
	members []uint64 // the same for a group, up to Rows of them
	// readyAt is when the task became ready or will, in unix nanoseconds.
	readyAt int64
	marked  bool  // it has its place in its stream
	own     int64 // tasks with its key that were found to have a slot

	fresh float64 // tasks of the backlog so far

	// listing is true while every task so far is in listed; see read_few.go.
	listing bool
	listed  []listed
}

type streamID struct {
	priority uint8
	key      string
}

// builder is a stream that is being read.
type builder struct {
	Stream
	open  int     // tasks are added to the runs from this one on; those before end at a marked place
	ahead float64 // tasks before the anchor
	due   float64 // tasks that came due before the target was ready
	seen  bool    // Lead is set
}

// Read surveys a partition. Errors are those of the view, or of damaged rows.
func Read(src Source) (*Survey, error) {
	r := &reader{Source: src, streams: map[streamID]*builder{}, leased: make(map[uint64]bool, len(src.Activity.Leases))}
	r.survey = Survey{Activity: src.Activity, Waiting: src.Meta.Counts.Waiting(), Leased: src.Meta.Counts.Leased}
	err := r.countSuspended()
	if err != nil {
		return nil, err
	}
	if r.survey.Mortal, err = rows.HasExpiries(src.View, src.Meta.UID); err != nil || src.Rows == 0 {
		return &r.survey, err
	}
	r.listing = r.wantsList()
	// The task is read first, because all later steps watch for it and for the tasks with its key.
	for _, step := range []func() error{r.readTask, r.readKeys, r.readHeld, r.readLeases, r.readBacklog, r.readTimers, r.listLines} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	r.placeTask()
	r.addArrivals()
	r.keepStreams()
	r.keepDeadlines()
	return &r.survey, nil
}

func (r *reader) seconds(at int64) float64 { return time.Duration(at - r.Now).Seconds() }

// stream returns the builder for a priority and a fairness key, which may alias a body.
func (r *reader) stream(priority uint8, key []byte, weight float32) *builder {
	if b := r.streams[streamID{priority, string(key)}]; b != nil {
		return b
	}
	b := &builder{Stream: Stream{Priority: priority, Key: string(key)}}
	b.Weight = r.Limits.weight(b.Key, float64(weight))
	b.Lead = 1 / b.Weight
	if b.Rate = r.Limits.fairnessRate(b.Key, b.Weight); b.Rate != nil {
		var used bool
		if b.Tokens, used = r.Activity.KeyTokens[b.Key]; !used {
			b.Tokens = max(*b.Rate, 1)
		}
	}
	r.streams[streamID{priority, b.Key}], r.order = b, append(r.order, b)
	return b
}

func (r *reader) streamOf(b *rows.Body) *builder {
	return r.stream(min(cmp.Or(b.Priority, rows.DefaultPriority), rows.MaxPriority), []byte(b.FairKey), cmp.Or(b.Weight, 1))
}

// add appends tasks. Tasks with a similar number of followers share a run, which limits the runs between two marks.
func (b *builder) add(run Run) {
	for i := b.open; i < len(b.Ready); i++ {
		if to := &b.Ready[i]; to.Own == run.Own && math.Ilogb(to.Followers+1) == math.Ilogb(run.Followers+1) {
			to.Followers += (run.Followers - to.Followers) * run.Count / (to.Count + run.Count)
			to.Count += run.Count
			to.absorb(run)
			return
		}
	}
	b.Ready = append(b.Ready, run)
}

// mark appends a task that keeps its exact place.
func (b *builder) mark(run Run) {
	b.Ready = append(b.Ready, run)
	b.open = len(b.Ready)
}

// readTask finds out which gates the task has yet to pass.
func (r *reader) readTask() error {
	f := r.Task
	if f == nil || f.Gone || f.State == rows.StoredDead {
		return nil
	}
	t := &Task{ID: f.ID.String(), Key: f.Constraints.GetKey(), Attempts: f.Attempt, Leased: f.State == rows.StoredLeased}
	r.survey.Task, r.mine, r.readyAt = t, r.streamOf(&f.Body), f.AddedAt
	t.From = r.seconds(f.AddedAt)
	switch f.State {
	case rows.StoredLeased:
		return nil
	case rows.StoredFresh:
		r.anchor = new(f.Loc.Position(f.Seq))
	case rows.StoredScheduled:
		r.readyAt = rows.WallTime(f.At, r.Drift)
		t.From = r.seconds(r.readyAt)
	case rows.StoredHeld:
		r.readyAt = max(rows.WallTime(f.Held.At, r.Drift), r.Now)
		t.RunAgain = f.Held.Reasons&rows.HeldByValue != 0
	}
	if f.Held.Suspended() {
		t.Suspended = new(r.seconds(r.readyAt))
	} else if f.State != rows.StoredFresh {
		t.Due = max(r.seconds(r.readyAt), 0)
	}
	if f.Body.ExpiresAt != 0 && !f.Started() {
		t.Expires = new(r.seconds(f.Body.ExpiresAt))
	}
	if f.Held.Reasons&rows.HeldByDependency != 0 {
		if err := r.readParents(t); err != nil {
			return err
		}
	}
	if f.State == rows.StoredHeld && !f.Blocked() {
		var err error
		if t.Stopping, err = rows.StoppingAhead(r.View, r.Meta.UID, f); err != nil {
			return err
		}
	}
	err := r.readLine(t)
	t.Ready = t.Due == 0 && t.Line == nil && f.State != rows.StoredHeld
	return err
}

func (r *reader) readParents(t *Task) error {
	seq, w := r.Task.Seq, &rows.Wait{Seq: r.Task.Seq}
	if _, err := rows.Get(r.View, r.Meta.UID, w); err != nil {
		return err
	}
	t.Open = w.Left()
	t.Joined = w.Joined
	t.Missing = max(w.Size-w.Joined, 0)
	// The members of a batch keep their edges when they end, so there may be many to skip.
	left := r.Rows
	return rows.Each(r.View, r.Meta.UID, &rows.Edge{Seq: seq}, &rows.Edge{Seq: seq + 1}, func(e *rows.Edge) bool {
		if left--; !e.Done {
			t.Parents = append(t.Parents, Parent{e.Parent.Queue, e.Parent.ID.String()})
		}
		return left > 0 && len(t.Parents) < keptParents
	})
}

// readLeases summarises the leases in groups of similar age.
func (r *reader) readLeases() error {
	var own, others []meter.Lease
	for _, l := range r.Activity.Leases {
		r.leased[l.Seq] = true
		if r.listing {
			r.list(Single{Seq: l.Seq, Leased: true, Age: l.Age, Stuck: l.Stuck}, r.stream(l.Priority, nil, 1), l.Key)
		}
		if t := r.survey.Task; t != nil && l.Seq == r.Task.Seq {
			t.Age, t.Stuck, t.Unheard = l.Age, l.Stuck, l.Unheard
		}
		if r.isOwn([]byte(l.Key)) {
			own = append(own, l)
		} else {
			others = append(others, l)
		}
	}
	if len(own) > 0 {
		// A worker may have several tasks of a group at once. They have left the line.
		line := r.survey.Task.Line
		if r.Limits.Ordered {
			line.Before = max(line.Before+line.Admitted-int64(len(own)), 0)
		}
		r.own += int64(len(own))
		line.Admitted = max(line.Admitted, r.own)
	}
	// Leases of working and silent workers are never grouped together.
	split := func(leases []meter.Lease) (working, stuck []meter.Lease) {
		slices.SortFunc(leases, func(a, b meter.Lease) int {
			return cmp.Or(cmp.Compare(a.Stuck, b.Stuck), cmp.Compare(a.Age, b.Age), cmp.Compare(a.Seq, b.Seq))
		})
		n := sort.Search(len(leases), func(i int) bool { return leases[i].Stuck > 0 })
		return leases[:n], leases[n:]
	}
	own, ownStuck := split(own)
	others, othersStuck := split(others)
	for i, leases := range [][]meter.Lease{own, ownStuck, others, othersStuck} {
		for group := range slices.Chunk(leases, len(leases)/keptGroups+1) {
			l, b := group[len(group)/2], r.mine
			run := Run{Count: float64(len(group)), Own: i < 2}
			for _, each := range group {
				run.Followers += r.followersOf([]byte(each.Key)) / run.Count
			}
			// A lease does not record its fairness key. That is harmless, since the task has had its turn.
			if !run.Own {
				b = r.stream(l.Priority, nil, 1)
			}
			b.Running = append(b.Running, Running{run, l.Age, l.Stuck})
		}
	}
	return nil
}

// readTimers summarises the scheduled tasks in groups of similar time. One body stands for each group.
func (r *reader) readTimers() error {
	if r.Meta.Counts.Scheduled == 0 {
		return nil
	}
	type timer struct {
		at  int64
		seq uint64
	}
	// A group must not span the target's own due time.
	var sides [2][]timer
	turn := r.Now
	if r.survey.Task != nil {
		turn = r.readyAt
	}
	for _, clock := range [...]int64{0, rows.OwnTime} {
		left := r.Rows
		err := rows.ScanTimerKeys(r.View, r.Meta.UID, clock, func(at int64, seq uint64) bool {
			at = rows.WallTime(at, r.Drift)
			switch {
			case seq == r.headSeq, r.Task != nil && seq == r.Task.Seq: // These two have their places.
			case at > turn, at == turn && r.Task != nil && seq > r.Task.Seq:
				sides[1] = append(sides[1], timer{at, seq})
			default:
				sides[0] = append(sides[0], timer{at, seq})
			}
			left--
			r.survey.Partial = r.survey.Partial || left == 0 && at <= max(turn, r.Now)
			return left > 0
		})
		if err != nil {
			return err
		}
	}
	for side, timers := range sides {
		slices.SortFunc(timers, func(a, b timer) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.seq, b.seq)) })
		groups := slices.Collect(slices.Chunk(timers, len(timers)/keptGroups+1))
		seqs := make([]uint64, len(groups))
		for i, group := range groups {
			seqs[i] = group[len(group)/2].seq
		}
		err := r.streamsOf(seqs, func(i int, b *builder, _ int64) {
			group := groups[i]
			r.addTimed(b, Run{Count: float64(len(group))}, r.seconds(group[len(group)/2].at), side == 0)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// addTimed adds scheduled tasks. early is true if they are due before the target.
func (r *reader) addTimed(b *builder, run Run, in float64, early bool) {
	// Tasks that came due have no positions, so a list could not say where they stand.
	r.listing = r.listing && in > 0
	run.From, run.To = in, in
	switch {
	case in > 0:
		b.Timed = append(b.Timed, Timed{run, in})
	case !early:
		if b == r.mine {
			r.markTask()
		}
		b.add(run)
	default:
		b.Ready, b.open = slices.Insert(b.Ready, 0, run), b.open+1
		b.due += run.Count
	}
}

// markTask places a ready task behind everything that its stream has so far, unless it is already placed.
func (r *reader) markTask() {
	if r.survey.Task.Ready && !r.marked {
		r.marked = true
		r.mine.mark(Run{Count: 1, Task: true, From: r.survey.Task.From, To: r.survey.Task.From})
	}
}

// placeTask completes the task once all others are known.
func (r *reader) placeTask() {
	t := r.survey.Task
	if t == nil || t.Leased {
		return
	}
	if t.Line != nil && t.Line.Admitted > r.own {
		// These tasks are beyond the end of the scan.
		r.mine.mark(Run{Count: float64(t.Line.Admitted - r.own), Own: true})
	}
	r.markTask()
	var before float64
	for _, run := range r.mine.Ready {
		if run.Task {
			break
		}
		before += run.Count
	}
	for _, b := range r.order {
		// Where positions do not decide the order, every other key gets its share of turns until the task's turn comes.
		share := math.Floor((before + 1) * b.Weight / r.mine.Weight)
		switch {
		case b == r.mine:
			t.Ahead += before
		case b.Priority < r.mine.Priority:
			t.Ahead += b.count()
		case b.Priority > r.mine.Priority:
		case t.Ready && r.anchor != nil:
			t.Ahead += max(b.ahead, min(b.due, share))
		default:
			t.Ahead += min(b.count(), share)
		}
	}
}

func (r *reader) addArrivals() {
	for _, a := range r.Activity.Arrivals {
		if a.Mixed {
			r.order = append(r.order, &builder{Stream: Stream{Priority: a.Priority, Mixed: true, Weight: a.Weight, Arrivals: a.Rate, HeldArrivals: a.Held}})
			continue
		}
		b := r.stream(a.Priority, []byte(a.Key), float32(a.Weight))
		b.Arrivals, b.HeldArrivals = a.Rate, a.Held
	}
}

// keepStreams keeps the largest streams, and merges the others into a few for each priority.
func (r *reader) keepStreams() {
	size := func(b *builder) float64 {
		// The task's stream comes first, to match Task.Stream.
		if b == r.mine {
			return math.Inf(1)
		}
		// Arrivals count as one minute's worth of tasks.
		return b.count() + 60*b.Arrivals + b.Held + float64(len(b.InLine))
	}
	slices.SortStableFunc(r.order, func(a, b *builder) int { return cmp.Compare(size(b), size(a)) })
	type class struct {
		priority         uint8
		limited, stopped bool
	}
	mixed := map[class]*builder{}
	kept := slices.Clone(r.order[:min(len(r.order), keptStreams+1)])
	if t := r.survey.Task; r.listing && len(r.order) <= fewStreams && (t == nil || !t.Ready || r.anchor != nil) {
		r.keepList()
		kept = r.order
	}
	for _, b := range r.order[len(kept):] {
		c := class{b.Priority, b.Rate != nil, b.Rate != nil && *b.Rate == 0}
		if mixed[c] == nil {
			mixed[c] = &builder{Stream: Stream{Priority: b.Priority, Mixed: true, Lead: b.Lead}}
			kept = append(kept, mixed[c])
		}
		mixed[c].merge(b)
	}
	for _, b := range kept {
		// A merged stream spreads its turns evenly, but many keys may have the same pass. Those tasks that are known to be
		// ahead of the anchor must go before it.
		if b.Mixed && b.ahead > 0 {
			b.Lead = min(b.Lead, r.lead(*r.anchor)-b.ahead/b.Weight)
		}
		// Conversely, tasks with the pass of the task itself may be behind it.
		if t := r.survey.Task; r.anchor != nil && t.Ready && r.survey.Few == nil && b != r.mine && b.Priority == r.mine.Priority && b.due == 0 {
			b.Lead = max(b.Lead, r.lead(*r.anchor)-(b.ahead-0.01)/b.Weight)
		}
		r.survey.Streams = append(r.survey.Streams, b.Stream)
	}
}

func (b *builder) merge(from *builder) {
	b.Weight, b.Tokens, b.Arrivals = b.Weight+from.Weight, b.Tokens+from.Tokens, b.Arrivals+from.Arrivals
	b.Held, b.InLine = b.Held+from.Held, append(b.InLine, from.InLine...)
	b.Lead, b.ahead = min(b.Lead, from.Lead), b.ahead+from.ahead
	if from.Rate != nil {
		if b.Rate == nil {
			b.Rate = new(float64)
		}
		*b.Rate += *from.Rate
	}
	for _, run := range from.Ready {
		b.add(run)
	}
	b.Running, b.Timed = append(b.Running, from.Running...), append(b.Timed, from.Timed...)
}
