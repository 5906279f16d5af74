package election

import (
	"cmp"
	"slices"
)

// Member is what the one who decides knows of a member, apart from the reports.
type Member struct {
	ID    string
	Voter bool
	// Match is the last entry of the log that it is known to have, and Behind says that it has not caught up.
	Match  uint64
	Behind bool
	Condition
	// Outside counts the nodes outside of the group with which it cannot exchange calls.
	Outside int
}

// Survey is what one member knows of its group.
//
// A link is broken only if its caller says so, and a member runs only if somebody has heard from it. So the silence of an
// older release counts against nobody, and neither does a member that nobody reaches.
type Survey struct {
	Members []Member
	Reports []Report
	// Lost is a master that was given up on. It does not run, whatever older reports say.
	Lost string
}

// Fitness says how well a member would serve as the master. It does not depend on who the master is, so that mastership
// never moves in a circle. A new criterion is a field here, with its place in Compare and its facts in Member or Report.
type Fitness struct {
	// Callable is false if so many voters cannot call it that the rest are no majority.
	Callable bool
	// Strands counts the members that it is not linked with, although they belong to a majority in which all are linked.
	Strands int
	// Linked counts the other running members that can call it and be called by it, and Callers those that can call it.
	Linked, Callers int
	// Outside is that of Member. A master owns partitions, which call the masters of other groups and are called by all nodes.
	Outside int
	// Full and Health are those of its Condition.
	Full   bool
	Health Health
}

// Compare is positive if f is fitter than other, and negative if it is less fit.
func (f Fitness) Compare(other Fitness) int {
	return cmp.Or(
		compareBools(f.Callable, other.Callable),
		compareBools(other.Full, f.Full),
		f.compareLinks(other),
		cmp.Compare(other.Health, f.Health),
	)
}

func (f Fitness) compareLinks(other Fitness) int {
	return cmp.Or(
		compareBools(f.Callable, other.Callable),
		cmp.Compare(other.Strands, f.Strands),
		cmp.Compare(f.Linked, other.Linked),
		cmp.Compare(f.Callers, other.Callers),
		cmp.Compare(other.Outside, f.Outside),
	)
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// Fitness judges a member.
func (s Survey) Fitness(id string) Fitness {
	var f Fitness
	for _, m := range s.Members {
		if m.ID == id {
			f.Outside = m.Outside
			f.Full = m.Full
			f.Health = m.Health
		}
		if m.ID == id || !s.runs(m.ID) {
			continue
		}
		if !s.broken(m.ID, id) {
			f.Callers++
		}
		if s.linked(m.ID, id) {
			f.Linked++
		} else if s.growsToMajority([]string{m.ID}, s.Members) {
			f.Strands++
		}
	}
	f.Callable = s.majority(func(voter string) bool { return !s.broken(voter, id) })
	return f
}

// growsToMajority reports whether members that are all linked can become a majority of that kind by taking in some of the rest.
func (s Survey) growsToMajority(linked []string, rest []Member) bool {
	if s.majority(func(voter string) bool { return slices.Contains(linked, voter) }) {
		return true
	}
	for i, m := range rest {
		apart := func(id string) bool { return id == m.ID || !s.linked(id, m.ID) }
		if m.Voter && s.runs(m.ID) && !slices.ContainsFunc(linked, apart) && s.growsToMajority(append(linked, m.ID), rest[i+1:]) {
			return true
		}
	}
	return false
}

// Best returns the fittest of the accepted voters, and of equals the one with most of the log. It leaves out those that a
// majority cannot call.
func (s Survey) Best(accept func(Member) bool) (id string, ok bool) {
	var best Fitness
	var most uint64
	for _, m := range s.Members {
		f := s.Fitness(m.ID)
		if !m.Voter || !f.Callable || !accept(m) {
			continue
		}
		if !ok || cmp.Or(f.Compare(best), cmp.Compare(m.Match, most)) > 0 {
			id = m.ID
			ok = true
			best = f
			most = m.Match
		}
	}
	return id, ok
}

// Outdone reports whether another member is fitter than this one, and could be elected once it has caught up.
func (s Survey) Outdone(id string) bool {
	_, ok := s.Best(func(m Member) bool { return s.outdoes(m, id) })
	return ok
}

// Successor returns the member to which a master should give way, if any. The master must be able to call it.
func (s Survey) Successor(master string) (id string, ok bool) {
	return s.Best(func(m Member) bool { return !m.Behind && !s.broken(master, m.ID) && s.outdoes(m, master) })
}

// outdoes reports whether a member is so much fitter than another that it is worth a change of master.
func (s Survey) outdoes(m Member, id string) bool {
	if m.Full || s.report(m.ID).Declines || !s.runs(m.ID) {
		return false
	}
	electable := s.majority(func(voter string) bool { return s.runs(voter) && !s.broken(m.ID, voter) })
	if !electable {
		return false
	}
	f, other := s.Fitness(m.ID), s.Fitness(id)
	// Without a majority that has room, another master would have to refuse tasks, or to evict history, as well.
	if other.Full && s.majorityOf(func(c Condition) bool { return !c.Full }) {
		return true
	}
	if links := f.compareLinks(other); links != 0 {
		return links > 0
	}
	return f.Health == Healthy && other.Health == Unhealthy && s.majorityOf(func(c Condition) bool { return !c.Full && c.Lacks == 0 })
}

// majorityOf reports whether a majority runs and is in a condition.
func (s Survey) majorityOf(is func(Condition) bool) bool {
	return s.majority(func(voter string) bool { return s.runs(voter) && is(s.member(voter).Condition) })
}

func (s Survey) member(id string) Member {
	i := slices.IndexFunc(s.Members, func(m Member) bool { return m.ID == id })
	if i < 0 {
		return Member{}
	}
	return s.Members[i]
}

// Needs returns a broken link if the voters would have no majority in which all are linked without a member.
func (s Survey) Needs(id string) (from, to string, needed bool) {
	s.Members = slices.DeleteFunc(slices.Clone(s.Members), func(m Member) bool { return m.ID == id || !m.Voter })
	if s.growsToMajority(nil, s.Members) {
		return "", "", false
	}
	for _, m := range s.Members {
		if _, missed := s.BrokenLinks(m.ID); len(missed) > 0 && s.runs(m.ID) {
			return m.ID, missed[0], true
		}
	}
	return "", "", false
}

// BrokenLinks returns the running members that cannot call a member, and those that it cannot call.
func (s Survey) BrokenLinks(id string) (from, to []string) {
	for _, m := range s.Members {
		if s.runs(m.ID) && s.broken(m.ID, id) {
			from = append(from, m.ID)
		}
		if s.runs(m.ID) && s.broken(id, m.ID) {
			to = append(to, m.ID)
		}
	}
	return from, to
}

func (s Survey) report(id string) Report {
	for _, r := range s.Reports {
		if r.From == id && id != s.Lost {
			return r
		}
	}
	return Report{}
}

func (s Survey) broken(from, to string) bool { return slices.Contains(s.report(from).Missed, to) }

func (s Survey) linked(a, b string) bool { return !s.broken(a, b) && !s.broken(b, a) }

func (s Survey) runs(id string) bool {
	return id != s.Lost && slices.ContainsFunc(s.Reports, func(r Report) bool { return r.From == id || slices.Contains(r.Reached, id) })
}

func (s Survey) voters() (n int) {
	for _, m := range s.Members {
		if m.Voter {
			n++
		}
	}
	return n
}

func (s Survey) majority(counts func(voter string) bool) bool {
	var voters, counted int
	for _, m := range s.Members {
		if !m.Voter {
			continue
		}
		voters++
		if counts(m.ID) {
			counted++
		}
	}
	return counted > voters/2
}
