package election

import (
	"math/bits"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// votes is a member's part in elections.
type votes struct {
	voter   Voter
	pace    Pace
	contact Contact
	last    Position
	busy    bool
}

func number(t *testing.T, text string) uint64 {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// vote takes a step of an election, whose first argument is the member that acts.
func (g *group) vote(t *testing.T, command string, args []string) {
	m := g.member(args[0])
	next := m.contact.Term + 1
	switch command {
	case "hear":
		m.contact.Master = args[1]
		m.contact.At = g.now
	case "voted":
		m.contact.Master = ""
		m.contact.At = g.now
	case "health":
		g.say("%s: the master is %s", m.ID, [...]string{Alive: "alive", Late: "late", Lost: "lost"}[m.contact.Judge(epoch, g.now, timeout)])
	case "log":
		m.last = Position{Term: number(t, args[1]), Index: number(t, args[2])}
	case "term":
		m.contact.Term = number(t, args[1])
		if m.pace.Observe(m.contact.Term, len(args) > 2) {
			g.say("%s warns", m.ID)
		}
	case "timeout":
		g.say("%s in term %d: %v", m.ID, m.contact.Term, m.pace.Timeout(timeout, duration(t, args[1])))
	case "refused":
		m.pace.Refused(m.contact.Term, len(g.members)-1)
	case "stalled":
		m.pace.Stalled(m.contact.Term, args[1], len(g.members)-1)
	case "doubts":
		g.say("%s doubts: %v", m.ID, m.pace.Doubts())
	case "giveup":
		m.pace.GiveUp()
	case "expect":
		m.pace.Expect(duration(t, args[1]))
	case "writing":
		g.say("%s can win: %v", m.ID, m.pace.CanWin(timeout, duration(t, args[2]), duration(t, args[1])))
	case "announce":
		m.voter.Announce(g.now)
		for _, to := range args[1:] {
			g.member(to).voter.Answer(Request{Candidate: m.ID}, State{}, g.now)
		}
	case "awaits":
		g.say("%s awaits an election: %v", m.ID, m.voter.AwaitsElection(m.contact, g.now))
	case "ask":
		m.voter.Ask(g.now)
	case "again":
		g.say("%s asks again: %v", m.ID, m.voter.AskAgain())
	case "prevote":
		g.preVote(m, g.member(args[1]))
	case "finish":
		g.say("%s stands: %v", m.ID, m.voter.Finish(args[1] == "won", next, g.now))
	case "stand":
		m.voter.Stand(next, g.now)
	case "withdraw":
		m.voter.Withdraw()
	default:
		t.Fatalf("unknown command %s", command)
	}
}

func (g *group) preVote(candidate, m *member) {
	lost := m.contact.Judge(epoch, g.now, timeout) == Lost || (m.contact.Master != "" && g.member(m.contact.Master).down)
	state := State{Contact: m.contact, MasterLost: lost, Busy: m.busy, Last: m.last, Survey: g.survey(m)}
	verdict := m.voter.Answer(Request{Candidate: candidate.ID, Term: candidate.contact.Term + 1, Last: candidate.last}, state, g.now)
	if verdict != Granted {
		candidate.voter.Refused()
	}
	g.say("%s to %s: %s", m.ID, candidate.ID, verdict)
}

func TestVoter_letsExactlyOneOfTwoStandInAnyOrderOfMessages(t *testing.T) {
	const term, steps = 3, 6
	// Each member asks, is answered, and finishes. The bits of order say whose step comes next.
	for order := range uint(1 << steps) {
		if bits.OnesCount(order) != steps/2 {
			continue
		}
		members := [2]Voter{{Self: "a", Timeout: time.Second}, {Self: "b", Timeout: time.Second}}
		var done [2]int
		var granted [2]bool
		standing := 0
		for step := range steps {
			m := order >> step & 1
			switch done[m] {
			case 0:
				members[m].Ask(epoch)
			case 1:
				granted[m] = members[1-m].Answer(Request{Candidate: members[m].Self, Term: term}, State{}, epoch) == Granted
				if !granted[m] {
					members[m].Refused()
				}
			case 2:
				if members[m].Finish(granted[m], term, epoch) {
					standing++
				}
			}
			done[m]++
		}
		assert.Equal(t, 1, standing, "order %06b", order)
	}
}
