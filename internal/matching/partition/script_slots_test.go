package partition_test

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/slots"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
)

// slots plays the root's side of the queue's concurrency limit:
//
//	slots limit=N
//	slots collected
//	slots granted=N [reuse]     with the ticket of the last report
func (s *script) slots(r *partitiontest.Runner, a arguments) {
	switch {
	case a.value["limit"] != "":
		s.Settings.Concurrency = new(int32(a.number("limit", 0)))
		r.Do(partition.Configure{Settings: s.Settings})
	case a.value["granted"] != "":
		g := &partition.GrantSlots{Grant: slots.Grant{
			Ticket: s.ticket, Limit: int(*s.Settings.Concurrency), Slots: int(a.number("granted", 0)), Reuse: slices.Contains(a.words, "reuse"),
		}}
		r.Call(g, func() {
			if !g.Accepted {
				s.say("the grant is refused")
			}
		})
	default:
		c := &partition.CollectSlots{}
		r.Call(c, func() {
			s.ticket = c.Report.Ticket
			s.say("holds %d, could use %d more, %d of them for polls", c.Report.Held, c.Report.Ready, c.Report.Polled)
		})
	}
}
