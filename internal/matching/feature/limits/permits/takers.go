package permits

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
)

// maxVisitors bounds the lists of kinds that are remembered.
const maxVisitors = 32

// Taker stands for a poll.
type Taker struct {
	*ready.Selection
	// Room is for how many requests, and Batches is as in v1.PollTasksRequest.
	Room    int
	Batches map[string]int32
}

// Suits reports whether the poll could use a permit.
func (t Taker) Suits(p *Permit) bool {
	return t.Takes(p.bodies[0]) && (len(p.Tasks) == 1 || int(t.Batches[p.Kind]) >= len(p.Tasks))
}

// Visited remembers a poll that has gone, but whose worker probably waits elsewhere. It counts until a permit for it is not used.
func (g *Gate) Visited(t Taker) {
	t.Selection = &ready.Selection{Kinds: slices.Clone(t.Kinds), OnlyKinds: t.OnlyKinds, OldJournals: t.OldJournals}
	g.visitors = slices.DeleteFunc(g.visitors, func(old Taker) bool { return old.KindsHash() == t.KindsHash() })
	g.visitors = append(g.visitors[max(len(g.visitors)+1-maxVisitors, 0):], t)
}

// WithVisitors adds the visitors for which none of some polls stands.
func (g *Gate) WithVisitors(polls []Taker) []Taker {
	for _, v := range g.visitors {
		if !slices.ContainsFunc(polls, func(t Taker) bool { return t.KindsHash() == v.KindsHash() }) {
			polls = append(polls, v)
		}
	}
	return polls
}
