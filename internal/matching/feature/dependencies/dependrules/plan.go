package dependrules

import (
	"bytes"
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
	// Revives says that tasks come back with the parent that they died of. It needs feature.Superseding.
	Revives bool
	Results bool  // some completed tasks may have results
	Expires bool  // the queue has a time to live
	Now     int64 // unix nanoseconds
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
	// Release unblocks the task, and Purge removes it. Failure makes it dead, or gives its death another cause. Revival makes
	// a dead task wait again. The first of these that is set applies.
	Release, Purge bool
	Failure        *rows.Death
	Revival        *Revival
	// Body is that of a released task, if the queue's time to live has to be written into it.
	Body []byte
	// Later asks the partition to skip the effect, because the plan has no room for its Body.
	Later bool
	// Heir is the sequence number of the task that has got Inherited of the watches. It must not have changed either.
	Heir      uint64
	Inherited int
	// Reconsider says that the task is held for its unique value, and has nothing more to pass on.
	Reconsider bool
	// Verified ends a Verification of the task, and Confirmed says that it has found a dependent.
	Verified, Confirmed bool
}

// Revival has the times with which a task was added, in unix nanoseconds.
type Revival struct{ RunAt, ExpiresAt int64 }

// held reports whether the task is held for its dependencies after the effect.
func (e *Effect) held() bool {
	return (e.Task.Blocked() || e.Revival != nil) && !e.Release && !e.Purge && e.Failure == nil
}

// planBytes bounds the bodies in a plan, give or take one.
const planBytes = 4 << 20

// planner makes a plan. It sees its own changes, except in scans, and keeps the first error of a read.
type planner struct {
	Site
	plan    Plan
	effects map[uint64]*Effect
	tasks   map[routing.TaskID]*rows.Found
	changed map[rowKey][]byte
	bytes   int // of bodies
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
		f, ok, err := rows.FindOutcome(p.View, p.UID, id)
		p.check(err)
		// A page of payloads could be large.
		if f.Body, p.tasks[id] = (rows.Body{RunAt: f.Body.RunAt, ExpiresAt: f.Body.ExpiresAt}), nil; ok {
			p.tasks[id] = &f
		}
	}
	return p.tasks[id]
}

// release ends the wait of a held task. The queue's time to live starts now, unless the task has a deadline of its own
// or still has to wait for its unique value.
func (p *planner) release(e *Effect) {
	t := &e.Task
	// A task that is revived is reviewed afterwards.
	if !e.held() || e.Revival != nil {
		return
	}
	if e.Release = true; !p.Expires || t.Started() || t.Held.Reasons&rows.HeldByValue != 0 || p.find(t.ID).Body.ExpiresAt != 0 {
		return
	}
	if e.Later = p.bytes >= planBytes; !e.Later {
		body, _, err := rows.GetBody(p.View, p.UID, &t.Loc, t.Seq)
		p.check(err)
		e.Body, p.bytes = bytes.Clone(body), p.bytes+len(body)
	}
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
