package partitiontest

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// What callers do, in the way in which a node does it for them.

// Task is a task that a poll was given, with its lease.
type Task struct {
	Partition  int32 // whose log has the lease
	ID         routing.TaskID
	Seq, Nonce uint64
	Attempt    int32
	Deadline   int64 // by the clock that does not jump
	LastError  string
	Body       rows.Body

	Suspect, Alone bool
}

// Tasks are what a poll was given, here or by another partition.
func Tasks(p *partition.Poll) []Task { return callOf(p).tasks }

// Poll asks for up to n tasks and waits for them; then, which may be nil, gets what came. A poll that does not wait
// gets what is there.
func (r *Runner) Poll(n int, wait time.Duration, then func([]Task)) *partition.Poll {
	return r.PollKinds(nil, n, wait, then)
}

// PollKinds is Poll for a worker that takes only some kinds, or all for nil.
func (r *Runner) PollKinds(kinds []string, n int, wait time.Duration, then func([]Task)) *partition.Poll {
	p := &partition.Poll{Max: n, Identity: "worker", NoWait: wait == 0, Isolates: r.Queue.Isolates}
	p.Selection = ready.Selection{Kinds: kinds, OnlyKinds: kinds != nil}
	p.Until = r.Now() + int64(wait)
	r.CallPoll(p, then)
	return p
}

// CallPoll hands a poll over, and ends it when its wait is over.
func (r *Runner) CallPoll(p *partition.Poll, then func([]Task)) {
	r.Call(p, func() {
		granted := p.Granted
		if p.Err != nil { // the leases may never have been written
			granted = nil
		}
		for _, g := range granted {
			t := Task{Partition: r.ID.Number, Seq: g.Seq, Nonce: g.Nonce, Attempt: g.Attempt, Deadline: g.Deadline, LastError: g.LastError}
			check(t.Body.Decode(g.Body))
			t.ID = t.Body.ID
			t.Suspect, t.Alone = g.Suspect, g.Alone
			callOf(p).tasks = append(callOf(p).tasks, t)
		}
		if then != nil {
			then(Tasks(p))
		}
	})
	if !p.NoWait {
		r.after(time.Duration(p.Until-r.Now()), p, partition.CancelPoll{Poll: p})
	}
}

// Add adds tasks in one call; those without an id or a time of adding get one. then, which may be nil, is called when
// it is known what became of each. Ids that the partition cannot judge are looked up in the store, and the add is sent
// again.
func (r *Runner) Add(then func(*partition.Add), tasks ...rows.Body) *partition.Add {
	return r.AddBy(nil, then, tasks...)
}

// AddBy is Add with a rule for the tasks that have unique values.
func (r *Runner) AddBy(rule *unique.Rule, then func(*partition.Add), tasks ...rows.Body) *partition.Add {
	a := &partition.Add{}
	for _, t := range tasks {
		if t.ID == (routing.TaskID{}) {
			t.ID = r.Queue.NewID()
		}
		if t.AddedAt == 0 {
			t.AddedAt = r.Wall()
		}
		if t.Kind == "" {
			t.Kind = "kind"
		}
		if rule != nil && t.Constraints.GetUnique() != "" {
			t.Constraints = new(*t.Constraints)
			t.Constraints.Flags |= rule.Flags()
		}
		a.Items = append(a.Items, partition.AddItem{ID: t.ID, AddedAt: t.AddedAt, RunAt: t.RunAt, Rule: rule, Body: t.Append(nil)})
	}
	var answered func()
	answered = func() {
		switch {
		case a.Err == nil && r.LookUp(a):
			r.Call(a, answered)
		case then != nil:
			then(a)
		}
	}
	r.Call(a, answered)
	return a
}

// LookUp looks up what the partition could not judge, and says whether there was something.
func (r *Runner) LookUp(a *partition.Add) (any bool) {
	for i := range a.Items {
		it := &a.Items[i]
		if it.Result != partition.NeedsLookup {
			continue
		}
		any, it.Looked, it.Known = true, true, false
		value, ok, _ := r.Queue.Store.Get(rows.SpaceIDs, rows.AppendIDKey(nil, r.UID, it.ID))
		if !ok {
			continue
		}
		var row rows.IDRow
		err := row.Decode(value)
		check(err)
		it.Known, err = rows.IDKnown(r.Queue.Store, r.UID, it.ID, row, r.Wall())
		check(err)
	}
	return any
}

// Settle makes the request that ends the attempts at tasks of one partition. It completes them unless its
// Kind is changed.
func Settle(tasks ...Task) *partition.Settle {
	e := &partition.Settle{Kind: partition.SettleComplete}
	e.Make(len(tasks))
	for i, t := range tasks {
		e.Items[i].Seq, e.Items[i].Nonce = t.Seq, t.Nonce
	}
	return e
}

// Complete completes a task at the partition that has its lease.
func (q *Queue) Complete(t Task) { q.At(t.Partition).Call(Settle(t), nil) }

// Find hands what find sees in the store, once all that was done before is durable, to the partition; find returns a
// Remove or a Redrive with the tasks to change, or nil.
func (r *Runner) Find(find func(v rows.View, look uint64) partition.AnyRequest, then func()) {
	l := &partition.BeginLookup{}
	r.Call(l, func() {
		if l.Err == nil {
			if change := find(r.Queue.Store, l.Number); change != nil {
				r.Call(change, then)
				return
			}
			r.Do(partition.EndLookup{})
		}
		if then != nil {
			then()
		}
	})
}
