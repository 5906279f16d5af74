package election

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
)

const timeout = 1500 * time.Millisecond

var epoch = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// TestScripts runs the scripts in testdata, whose commands testdata/README describes. -rewrite records their output.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		var g *group
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd == "group" {
				g = newGroup(strings.Fields(d.Input))
				return ""
			}
			for line := range strings.Lines(d.Input) {
				g.do(t, strings.Fields(line))
			}
			defer g.out.Reset()
			return g.out.String()
		})
	})
}

type link struct{ from, to string }

// group stands in for the engines and their network. A broken link is silent.
type group struct {
	members []*member
	master  string
	broken  map[link]bool
	now     time.Time
	// stuck makes hand-overs fail.
	stuck  bool
	probes map[link]int
	out    strings.Builder
}

type member struct {
	Member
	down, old, declines bool

	links  Links
	tenure Tenure
	// waiting has the start of each probe without an answer.
	waiting map[string]time.Time
	votes
}

func newGroup(names []string) *group {
	g := &group{master: names[0], broken: map[link]bool{}, now: epoch, probes: map[link]int{}}
	for _, name := range names {
		g.members = append(g.members, &member{
			Member: Member{ID: name, Voter: true}, waiting: map[string]time.Time{},
			links: Links{Self: name, Patience: Patience(timeout)}, tenure: Tenure{Patience: Patience(timeout)},
			votes: votes{voter: Voter{Self: name, Timeout: timeout}},
		})
	}
	return g
}

func (g *group) member(id string) *member {
	return g.members[slices.IndexFunc(g.members, func(m *member) bool { return m.ID == id })]
}

func (g *group) say(format string, args ...any) { fmt.Fprintf(&g.out, format+"\n", args...) }

func (g *group) do(t *testing.T, words []string) {
	args := words[1:]
	switch words[0] {
	case "cut", "heal":
		for _, arg := range args {
			from, to, _ := strings.Cut(arg, ">")
			g.broken[link{from, to}] = words[0] == "cut"
		}
	case "set", "unset":
		m := g.member(args[0])
		flags := map[string]*bool{"down": &m.down, "old": &m.old, "declines": &m.declines, "full": &m.Full, "behind": &m.Behind, "voter": &m.Voter, "busy": &m.busy}
		*flags[args[1]] = words[0] == "set"
	case "stuck":
		g.stuck = true
	case "run":
		g.run(duration(t, args[0]))
	case "probes":
		g.countProbes()
	case "fitness":
		s := g.survey(g.member(g.master))
		for _, m := range g.members {
			g.say("%s: %+v", m.ID, s.Fitness(m.ID))
		}
	default:
		g.vote(t, words[0], args)
	}
}

func duration(t *testing.T, text string) time.Duration {
	d, err := time.ParseDuration(text)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func (g *group) reaches(from, to string) bool {
	return !g.member(from).down && !g.member(to).down && !g.broken[link{from, to}]
}

func (g *group) run(d time.Duration) {
	for began := g.now; g.now.Sub(began) < d; {
		g.now = g.now.Add(Tick)
		for _, m := range g.members {
			if !m.down && !m.old {
				g.probe(m)
				g.judge(m, g.now.Sub(began))
			}
		}
	}
}

func (g *group) situation(m *member) (s Situation) {
	if g.reaches(g.master, m.ID) {
		s.Master = g.master
	}
	for _, other := range g.members {
		if other != m {
			s.Others = append(s.Others, other.ID)
			s.Trouble = s.Trouble || !g.reaches(m.ID, other.ID) || other.links.MissesAny(g.now)
		}
	}
	return s
}

func (g *group) probe(m *member) {
	begin, _ := m.links.Plan(g.situation(m), g.now)
	for _, id := range begin {
		m.waiting[id] = g.now
		g.probes[link{m.ID, id}]++
	}
	for id, began := range m.waiting {
		switch {
		case g.reaches(m.ID, id):
			m.links.End(id, true, g.answer(g.member(id), m.ID == g.master))
		case g.now.Sub(began) >= m.links.Patience.ProbeTimeout():
			m.links.End(id, false, nil)
		default:
			continue
		}
		delete(m.waiting, id)
	}
}

func (g *group) answer(m *member, survey bool) []Report {
	if m.old {
		return nil
	}
	reports := m.links.Answer(survey, g.now)
	reports[0].Declines = m.declines
	return reports
}

func (g *group) survey(m *member) Survey {
	s := Survey{Reports: m.links.Reports(g.now)}
	for _, other := range g.members {
		s.Members = append(s.Members, other.Member)
	}
	return s
}

func (g *group) judge(m *member, at time.Duration) {
	if m.ID != g.master {
		m.tenure.Reset()
		return
	}
	successor, ok := m.tenure.Observe(g.survey(m), m.ID, g.now)
	if !ok {
		return
	}
	g.say("after %v: %s hands over to %s", at, m.ID, successor)
	if !g.stuck {
		g.master = successor
	}
}

func (g *group) countProbes() {
	clear(g.probes)
	g.run(10 * time.Second)
	for _, from := range g.members {
		for _, to := range g.members {
			if n := g.probes[link{from.ID, to.ID}]; n > 0 {
				g.say("%s>%s: %d in 10s", from.ID, to.ID, n)
			}
		}
	}
}
