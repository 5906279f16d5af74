package forecast

import (
	"cmp"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

// Explanation says why a task waits.
type Explanation struct {
	Start Estimate
	// Reasons has the most important one first.
	Reasons []Reason
}

// Reason is one of the things that hold a task.
type Reason struct {
	Cause    Cause
	Findings []finding.Finding
	// TaskID is the task of the same queue to look at next, if there is one.
	TaskID   string
	Remedies []Remedy
}

// Remedy is a change, with the start that it alone would lead to.
type Remedy struct {
	finding.Remedy
	Start Estimate
}

const (
	// A cause is named if removing it shortens the wait by the share noticeable. From the share decisive on, a limit is a
	// better answer than the tasks ahead, even if removing those would gain more.
	noticeable = 0.05
	decisive   = 0.5
	// searches limits the rounds in which Explain looks for hidden causes.
	searches = 3
)

// Start returns when the task would start after a change. The scene must have a task that waits.
func (sc *Scene) Start(w WhatIf) Estimate { return sc.estimate(change{WhatIf: w}) }

// Explain says what holds the task. The scene must have a task that waits.
func (sc *Scene) Explain() Explanation {
	e := Explanation{Start: sc.estimate(change{})}
	// A task that expires first is held by whatever would hold it otherwise.
	lasting, t := *sc, *sc.task
	t.Expires, lasting.task = nil, &t
	causes := sc.under(change{}).blocks()
	// What a suspended task waits for comes first. Workers are often stopped until it needs one.
	if sc.Wait != nil {
		causes = slices.Insert(causes, 0, sc.Wait.Cause)
	}
	// No experiment shows how long an operation takes.
	if sc.Removed != nil && !slices.Contains(causes, Dependency) {
		causes = append(causes, Dependency)
	}
	// Nor does one show what a limit costs if nobody knows when it will deliver again.
	if sc.limit.blind() && t.Ready && !slices.Contains(causes, Limit) {
		causes = append(causes, Limit)
	}
	// One cause can hide another: a delayed task may still not start once it is due. So the search continues with the known
	// causes removed. Without workers there is nothing more to learn.
	for round := 0; round < searches && !slices.Contains(causes, NoWorker); round++ {
		c := change{without: causeSet(0).with(causes...)}
		left := lasting.estimate(c)
		if len(causes) > 0 && left.Never == NoCause && left.Wait <= max(sc.Basis().RunTime, 1) {
			break
		}
		found := lasting.rank(c, left, slices.DeleteFunc(sc.candidates(), c.without.has))
		if causes = append(causes, found...); len(found) == 0 {
			break
		}
	}
	// Whatever the task visibly waits for is named, even if removing it would not help yet.
	for _, c := range sc.gates() {
		if !slices.Contains(causes, c) {
			causes = append(causes, c)
		}
	}
	// Experiments show nothing if the ends of the running tasks are unknown or imminent.
	if b := sc.Basis(); t.Ready && b.Workers > 0 && sc.leased > 0 && (len(causes) == 0 || sc.under(change{}).guessed) {
		full := NoCause
		if limit := sc.Limits.Concurrency; limit != nil && sc.leased >= float64(*limit) {
			full = Concurrency
		} else if sc.leased >= b.Capacity {
			full = WorkersBusy
		}
		if full != NoCause && !slices.Contains(causes, full) {
			causes = append(causes, full)
		}
	}
	// Silent workers do not directly hold up a task that waits for a worker, but they explain the lack of workers.
	lacking := slices.Contains(causes, NoWorker) || slices.Contains(causes, WorkersBusy)
	if sc.Silence != nil && lacking && !slices.Contains(causes, SilentWorkers) {
		causes = append(causes, SilentWorkers)
	}
	causes = sc.blameTrouble(causes)
	if e.Start.Never == Expires {
		causes = append(causes, Expires)
	}
	for _, c := range causes {
		e.Reasons = append(e.Reasons, sc.reason(c, e.Start))
	}
	sc.doubtWorkers(e.Reasons)
	return e
}

// gates returns what holds the task according to its state, in the order in which it passes them.
func (sc *Scene) gates() (all []Cause) {
	t := sc.task
	if t.Open != 0 {
		all = append(all, Dependency)
	}
	if t.RunAgain {
		all = append(all, RunAgain)
	}
	if t.Due > 0 {
		all = append(all, Time)
	}
	switch l := t.Line; {
	case l == nil:
	case sc.Limits.Ordered:
		// The limit of a group's key matters only if it is 0, and blocks has that.
		if l.Head != "" || t.Stopping != "" || l.Admitted+l.Before > 0 {
			all = append(all, Group)
		}
	case l.Admitted+l.Before >= int64(l.Slots):
		all = append(all, KeyConcurrency)
	}
	if sc.limit.holds(t) {
		all = append(all, Limit)
	}
	if t.Ready && t.Ahead >= 1 {
		all = append(all, Backlog)
	}
	return all
}

// candidates returns the causes that are worth an experiment.
func (sc *Scene) candidates() (all []Cause) {
	limited := false
	if sc.task != nil {
		all, limited = sc.gates(), sc.mine().Rate != nil
		if !slices.Contains(all, Backlog) {
			all = append(all, Backlog)
		}
	} else {
		limited = sc.Limits.FairnessRate != nil || len(sc.Limits.FairnessRates) > 0
		if sc.Limits.Ordered || sc.Limits.KeyConcurrency != nil || len(sc.Limits.KeyOverrides) > 0 {
			all = append(all, KeyConcurrency)
		}
	}
	if sc.limit != nil && !slices.Contains(all, Limit) {
		all = append(all, Limit)
	}
	if limited {
		all = append(all, FairnessRateLimit)
	}
	if sc.silent > 0 && (sc.task == nil || sc.Silence != nil) {
		all = append(all, SilentWorkers)
	}
	return append(all, RateLimit, Concurrency, WorkersBusy)
}

// rank returns the causes whose removal would shorten the wait, most important first.
func (sc *Scene) rank(c change, with Estimate, causes []Cause) []Cause {
	gains := map[Cause]float64{}
	for _, cause := range causes {
		if cause == RateLimit && cmp.Or(c.Rate, sc.Limits.Rate) == nil || cause == Concurrency && sc.Limits.Concurrency == nil {
			continue
		}
		experiment := c
		experiment.without = c.without.with(cause)
		switch e := sc.estimate(experiment); {
		case e.Never != NoCause:
		case with.Never != NoCause:
			gains[cause] = 1
		case with.Wait > 0:
			gains[cause] = 1 - e.Wait/with.Wait
		}
	}
	score := func(cause Cause) float64 {
		gain := gains[cause]
		// More workers or an empty backlog would end nearly any wait, so these causes are the least informative.
		switch {
		case gain < decisive || cause == WorkersBusy:
			return gain
		case cause == Backlog:
			return 1 + gain
		case cause == Group:
			return 2 + gain // Nobody can remove a group, so a limit that sets its pace is the better answer.
		case cause == SilentWorkers:
			return 4 + gain // They are what uses up a limit or holds a key.
		}
		return 3 + gain
	}
	causes = slices.DeleteFunc(causes, func(cause Cause) bool { return gains[cause] < noticeable })
	slices.SortStableFunc(causes, func(a, b Cause) int { return cmp.Compare(score(b), score(a)) })
	return causes
}

// Outcome says when a queue will have caught up.
type Outcome struct {
	CaughtUp  Estimate
	LimitedBy Cause
	Workers   int
}

// CatchUp returns when no task will be waiting for a worker or for its key any more, after a change. The scene must have
// no task.
func (sc *Scene) CatchUp(whatIf WhatIf) Outcome { return sc.withTrouble(sc.catchUp(whatIf)) }

func (sc *Scene) catchUp(whatIf WhatIf) Outcome {
	o := sc.workOff(whatIf)
	if o.CaughtUp.Never != NoCause {
		return o
	}
	// The simulation ends when nothing is ready, and some tasks are not ready by then.
	var timed, unplaced, waiting float64
	for _, s := range sc.surveys {
		if s.Stuck != NoCause {
			o.CaughtUp, o.LimitedBy = Estimate{Never: s.Stuck}, s.Stuck
			return o
		}
		waiting, unplaced = waiting+float64(s.Waiting), unplaced+s.Unplaced
		for i := range s.Streams {
			for _, t := range s.Streams[i].Timed {
				if t.In > o.CaughtUp.Wait {
					timed += t.Count
				}
			}
		}
	}
	if o = sc.withLines(o, whatIf); o.CaughtUp.Never == NoCause && timed+unplaced > noticeable*waiting {
		o.CaughtUp.AtLeast = true
		if o.LimitedBy == NoCause && timed > 0 {
			o.LimitedBy = Time
		} else if o.LimitedBy == NoCause {
			o.LimitedBy = Dependency
		}
	}
	return o
}

// workOff is like CatchUp for the tasks that are ready, and those that follow them.
func (sc *Scene) workOff(whatIf WhatIf) Outcome {
	c := change{WhatIf: whatIf}
	w := sc.under(c)
	o := Outcome{Workers: w.workerCount}
	// A queue without work has caught up even if it is paused.
	if newSimulation(w, 0, 1, 0).pending == 0 && sc.addRate == 0 {
		return o
	}
	o.CaughtUp = sc.estimate(c)
	if blocks := w.blocks(); len(blocks) > 0 {
		o.LimitedBy = blocks[0]
		return o
	}
	if sc.limit.blind() {
		o.LimitedBy = Limit
		return o
	}
	if causes := sc.rank(c, o.CaughtUp, sc.candidates()); len(causes) > 0 {
		o.LimitedBy = causes[0]
	} else if o.CaughtUp.Never != NoCause || o.CaughtUp.Wait > 0 {
		// Several limits are equally tight, so that none makes a difference alone.
		o.LimitedBy = Backlog
	}
	return o
}
