package partition_test

import (
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/bulk/bulkrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// operation is what a root knows of an operation in one partition.
type operation struct {
	bulkrules.Plan
	number uint64
}

func newOperation(r *partitiontest.Runner, number uint64, plan bulkrules.Plan) (*operation, error) {
	plan.Order = &bulkrules.Order{}
	m, err := r.Queue.Store.Meta(r.ID)
	plan.Before = m.NextSeq
	return &operation{plan, number}, err
}

// read returns the request for the next page, as a runner makes it.
func (o *operation) read(r *partitiontest.Runner, look uint64, limit int) (*partition.UpdateTasks, error) {
	part := rows.OperationPart{Number: o.number}
	if _, err := rows.Get(r.Queue.Store, r.UID, &part); err != nil {
		return nil, err
	}
	plan := o.Plan
	plan.Now, plan.Drift = r.Wall(), r.Drift()
	page, err := plan.Read(r.Queue.Store, r.UID, part, limit)
	return &partition.UpdateTasks{Look: look, Plan: &plan, Page: page, Queue: "other", Specs: make([][]byte, len(page.Tasks))}, err
}

// operations is the state of the steps start, read, apply and step.
type operations struct {
	current *operation
	read    []*partition.UpdateTasks // and not yet applied
}

func (s *script) startOperation(r *partitiontest.Runner, action string, a arguments) {
	plan := bulkrules.Plan{
		Action:   bulkrules.Action(slices.Index([]string{"", "cancel", "redrive", "run-now", "delay", "priority", "move", "drop"}, action)),
		Priority: uint8(a.number("to", 0)), DryRun: slices.Contains(a.words, "dry-run"), Ordered: s.Settings.Ordered,
		Paused: true, // Workers in a script stand for a resume between a lookup and its write.
	}
	plan.Filter.FairKey = a.value["key"]
	if in := a.duration(a.value["in"]); in > 0 {
		plan.At = r.Wall() + int64(in)
	}
	number := uint64(1)
	if last := s.operations.current; last != nil {
		number += last.number
	}
	var err error
	s.operations.current, err = newOperation(r, number, plan)
	require.NoError(s.t, err)
}

// stepOperation carries out one or both halves of a step.
func (s *script) stepOperation(r *partitiontest.Runner, half string, a arguments) {
	o := &s.operations
	apply := func() {
		u := o.read[0]
		o.read = o.read[1:]
		r.Call(u, func() {
			switch p := &u.Part; {
			case u.Err != nil:
				s.say("the step fails: %v", u.Err)
			case u.Stale:
				s.say("another step has come first")
			default:
				s.say("examined %d, changed %d, skipped %d, pending %d, done %v", p.Examined, p.Changed, p.Skipped, len(p.Pending)/16, p.Done)
			}
		})
	}
	if half == "apply" {
		apply()
		return
	}
	l := &partition.BeginLookup{}
	r.Call(l, func() {
		u, err := o.current.read(r, l.Number, int(a.number("max", 100)))
		require.NoError(s.t, err)
		if o.read = append(o.read, u); half == "step" {
			apply()
		}
	})
}

// operate takes a step of a partition's operation, or starts one. Steps overlap, as when a former root is still at work.
func (s *sim) operate() {
	r := s.some()
	o := s.operations[r]
	if o == nil {
		plan := bulkrules.Plan{Action: []bulkrules.Action{bulkrules.SetPriority, bulkrules.SetPriority, bulkrules.SetPriority, bulkrules.Redrive, bulkrules.RunNow, bulkrules.Delay, bulkrules.Cancel}[s.rng.IntN(7)]}
		plan.Priority = uint8(1 + s.rng.IntN(rows.MaxPriority))
		if plan.Action == bulkrules.Delay {
			plan.At = s.Now() + s.rng.Int64N(60e9)
		}
		op, err := newOperation(r, s.rng.Uint64(), plan)
		require.NoError(s.t, err)
		o = &simOperation{op, map[uint64]bool{}}
		s.operations[r] = o
	}
	var u *partition.UpdateTasks
	r.Find(func(_ rows.View, look uint64) partition.AnyRequest {
		var err error
		u, err = o.read(r, look, 1+s.rng.IntN(30))
		require.NoError(s.t, err)
		for i := range u.Tasks {
			task := s.tasks[u.Tasks[i].ID]
			task.mayBeGone = task.mayBeGone || o.Action == bulkrules.Cancel
			if o.Action == bulkrules.Redrive {
				task.redrives++
			}
		}
		return u
	}, func() {
		if u == nil || u.Err != nil || u.Stale {
			return
		}
		for i := range u.Tasks {
			if t := &u.Tasks[i]; !slices.Contains(pendingIDs(&u.Part), string(t.ID[:])) {
				if o.changed[t.Seq] {
					s.fatalf("action %d has changed task %v twice", o.Action, t.ID)
				}
				o.changed[t.Seq] = true
			}
		}
		if u.Part.Done && s.operations[r] == o {
			delete(s.operations, r)
		}
	})
}

// simOperation is an operation with the tasks that it is known to have changed.
type simOperation struct {
	*operation
	changed map[uint64]bool
}

func pendingIDs(p *rows.OperationPart) (ids []string) {
	for rest := p.Pending; rest != ""; rest = rest[16:] {
		ids = append(ids, rest[:16])
	}
	return ids
}
