package election

import "testing"

// votes is a member's part in elections.
type votes struct{ deferral Deferral }

func (g *group) vote(t *testing.T, command string, args []string) {
	if command != "prevote" {
		t.Fatalf("unknown command %s", command)
	}
	candidate, voter := args[0], g.member(args[1])
	s := g.survey(voter)
	s.Lost = g.master
	if voter.deferral.Refuses(s, candidate, epoch, g.now, timeout) {
		g.say("%s refuses %s", voter.ID, candidate)
	} else {
		g.say("%s grants %s", voter.ID, candidate)
	}
}
