package partition_test

import (
	"fmt"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// spaces are those of which scripts tell, in the order in which they do. Of the others, when repeats timers, and
// clock, passes and ended are for the partition's own use.
var spaces = []struct {
	space shard.Space
	name  string
}{
	{rows.SpaceIDs, "ids"}, {rows.SpaceBacklog, "backlog"}, {rows.SpaceDeferred, "deferred"}, {rows.SpaceLeases, "leases"},
	{rows.SpaceSchedules, "schedules"}, {rows.SpaceFires, "fires"},
	{rows.SpaceTimers, "timers"}, {rows.SpaceDead, "dead"}, {rows.SpaceHeld, "held"},
	{rows.SpaceOperations, "operations"},
}

// write says which rows a write puts and deletes; nothing for one that is of no interest.
func (s *script) write(w *partitiontest.Work) string {
	var wr rows.Write
	c := &changes{s: s, from: w.From, rows: map[shard.Space][]string{}}
	if err := wr.Decode(w.What.(*partition.Batch).Args); err != nil {
		s.t.Fatal(err)
	}
	if err := wr.Apply(c); err != nil {
		s.t.Fatal(err)
	}
	var all []string
	for _, sp := range spaces {
		if rows := c.rows[sp.space]; len(rows) > 0 {
			all = append(all, sp.name+" "+strings.Join(rows, " "))
		}
	}
	return strings.Join(all, ", ")
}

// changes is a rows.Writer that notes what it is told.
type changes struct {
	s    *script
	from *partitiontest.Runner
	rows map[shard.Space][]string
}

func (c *changes) Get(space shard.Space, key []byte) ([]byte, bool, error) {
	return c.s.Store.Get(space, key)
}

func (c *changes) Put(space shard.Space, key, value []byte) error {
	if space == rows.SpaceBacklog || space == rows.SpaceDeferred {
		id, err := rows.BodyID(value)
		if err != nil {
			return err
		}
		c.s.names[c.seq(key)] = c.s.names[id.String()]
	}
	c.note("+", space, key)
	return nil
}

func (c *changes) Delete(space shard.Space, key []byte) error {
	c.note("-", space, key)
	return nil
}

func (c *changes) DeleteRange(shard.Space, []byte, []byte) error { return nil }

func (c *changes) seq(key []byte) string { return fmt.Sprint(c.from.ID.Number, " ", rows.LastSeq(key)) }

func (c *changes) note(what string, space shard.Space, key []byte) {
	name := c.s.names[c.seq(key)]
	if space == rows.SpaceIDs {
		name = c.s.names[routing.TaskID(key[8:]).String()]
	}
	if space == rows.SpaceSchedules || space == rows.SpaceFires {
		name = string(key[8:])
	}
	if space == rows.SpaceOperations {
		name = "part"
	}
	c.rows[space] = append(c.rows[space], what+name)
}

// read says what a partition reads; nothing for a look that is of no interest.
func (s *script) read(w *partitiontest.Work) string {
	switch fmt.Sprintf("%T", w.What) {
	case "partition.readFresh", "partition.readGaps":
		return "reads tasks of the backlog"
	case "partition.readTimers":
		return "reads rows of the timer index"
	}
	return ""
}

// message says what one partition tells another.
func (s *script) message(w *partitiontest.Work) string {
	parent, _ := routing.Parent(w.From.ID.Number)
	way := func(from, to int32) string { return partitionNames[from] + " to " + partitionNames[to] + ": " }
	up, down := way(w.From.ID.Number, parent), way(parent, w.From.ID.Number)
	switch m := w.What.(type) {
	case partition.ForwardPoll:
		return up + m.P.Identity + "'s poll, in case you have a task"
	case partition.FireSchedules:
		return roundText(m)
	case partition.CancelForwarded:
		return up + "give " + m.P.Identity + "'s poll back"
	case partition.ShareSlots:
		return "to the root: share the slots again"
	case partition.OfferTasks:
		return fmt.Sprintf("%s%d ready, in case you have a poll", up, m.Tasks)
	case partition.OfferReturned:
		if m.Taken {
			return down + "a poll was there for your offer"
		}
		return down + "your offer is over"
	case partition.PollChild:
		return way(w.From.ID.Number, m.Offer.Source) + m.P.Identity + "'s poll, for your offer"
	case partition.AskAllowance, *partition.TakeAllowance, partition.RecallAllowance, *partition.ReturnAllowance:
		return ""
	case partition.PollReturned:
		if m.Offer != nil {
			down = way(m.Offer.Source, w.From.ID.Number)
		}
		return fmt.Sprintf("%s%s's poll is back with %d", down, m.P.Identity, m.Tasks)
	}
	s.t.Fatalf("unknown message %T", w.What)
	return ""
}
