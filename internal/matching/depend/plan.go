package depend

import (
	"cmp"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// Site is the partition that a plan is for.
type Site struct {
	View    rows.View
	ID      routing.Partition
	UID     uint64
	NextSeq uint64 // as of the view
	Ordered bool
	Crowded bool // it has no room for further watches
	// Postpone, if set, reports whether FollowUp must skip, for now, a task that an operation removed.
	Postpone func(*rows.OutcomeRow) bool
}

func (s *Site) address(id routing.TaskID) rows.Address {
	return rows.Address{Queue: s.ID.Queue, Partition: s.ID.Number, ID: id}
}

// Plan is the changes to write. It assumes that this package's rows have not changed since they were read, so a partition
// runs one plan at a time. Its tasks may change meanwhile.
type Plan []*Effect

// Effect is everything that a plan does to one task. Effects share no rows, so a busy task blocks no others.
type Effect struct {
	// Task is as it was found. If it has changed, the partition sets Task.Changed and skips the effect.
	Task     rows.StoredTask
	Changes  []rows.Change
	Notes    []Note
	Receipts []*rows.Receipt
	Watches  int // the change in the task's number of watches
	// Release unblocks the task, Purge removes it, and Failure makes it dead. At most one is set.
	Release, Purge bool
	Failure        *rows.Death
}

// held reports whether the task is still held for its dependencies after the effect.
func (e *Effect) held() bool {
	return e.Task.Held.Reasons&rows.HeldByDependency != 0 && !e.Release && !e.Purge && e.Failure == nil
}

// planner makes a plan. It sees its own changes, except in scans, and keeps the first error of a read.
type planner struct {
	Site
	plan    Plan
	effects map[uint64]*Effect
	tasks   map[routing.TaskID]*rows.Found
	changed map[rowKey][]byte
	err     error
}

type rowKey struct {
	space keyspace.Space
	key   string
}

func newPlanner(s Site) *planner {
	return &planner{Site: s, effects: map[uint64]*Effect{}, tasks: map[routing.TaskID]*rows.Found{}, changed: map[rowKey][]byte{}}
}

func (p *planner) check(err error) { p.err = cmp.Or(p.err, err) }

// find returns a task, or nil if its id is unknown.
func (p *planner) find(id routing.TaskID) *rows.Found {
	if _, seen := p.tasks[id]; !seen {
		f, ok, err := rows.FindTask(p.View, p.UID, id)
		p.check(err)
		// A page of payloads could be large.
		if f.Body, p.tasks[id] = (rows.Body{}), nil; ok {
			p.tasks[id] = &f
		}
	}
	return p.tasks[id]
}

// effect returns the effect on a task. The number 0 stands for none.
func (p *planner) effect(seq uint64) *Effect {
	if p.effects[seq] == nil {
		p.effects[seq] = &Effect{Task: rows.StoredTask{Seq: seq}}
		p.plan = append(p.plan, p.effects[seq])
	}
	return p.effects[seq]
}

func (p *planner) get(r rows.Row) bool {
	space, key := r.Key(p.UID)
	if value, ok := p.changed[rowKey{space, string(key)}]; ok {
		return value != nil && rows.Decode(value, r) == nil
	}
	ok, err := rows.Get(p.View, p.UID, r)
	p.check(err)
	return ok
}

func (p *planner) change(e *Effect, c rows.Change) {
	p.changed[rowKey{c.Space, string(c.Key)}] = c.Value
	e.Changes = append(e.Changes, c)
}

func (p *planner) put(e *Effect, r rows.Row)    { p.change(e, rows.Put(p.UID, r)) }
func (p *planner) delete(e *Effect, r rows.Row) { p.change(e, rows.Delete(p.UID, r)) }
