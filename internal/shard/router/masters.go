package router

import (
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Mastership says who leads a replica set, for those who place work beside its rows.
type Mastership struct {
	ReplicaSet string
	// Master is the last member that has itself reported to be the master, or "". It does not change until an election
	// is over and the winner is ready.
	Master string
	// Serving is set while it answers and is still the master.
	Serving bool
	// Successor is another member that the rest say is the master, or "". It has not said so itself yet, or cannot be heard.
	Successor string
	// Placement is the rule that it has reported, or nil. It must not be changed.
	Placement *v1.PlacementRule
	// Quiet lists the members whose reports have ceased.
	Quiet []string
}

// Masters returns the masterships of all replica sets, and the index among them of each bucket, which is -1 if its place is
// not known. Changed and Rerouted announce changes, except those of Quiet.
func (r *Router) Masters() (sets []Mastership, ofBucket []int32) {
	index := map[*replicaSet]int32{}
	for _, s := range r.all() {
		sets = append(sets, s.mastership())
		index[s] = int32(len(sets))
	}
	ofBucket = make([]int32, len(r.routes))
	for b := range ofBucket {
		ofBucket[b] = index[r.routes[b].Load()] - 1
	}
	return sets, ofBucket
}

// Placement returns the newest rule that a master has reported, or nil. known is false until a master has reported at all.
func (r *Router) Placement() (newest *v1.PlacementRule, known bool) {
	for _, s := range r.all() {
		m := s.mastership()
		known = known || m.Master != ""
		if m.Placement.GetVersion() > newest.GetVersion() {
			newest = m.Placement
		}
	}
	return newest, known
}

func (s *replicaSet) mastership() Mastership {
	s.mu.Lock()
	is := Mastership{ReplicaSet: s.name, Master: s.confirmed, Placement: s.placement}
	s.mu.Unlock()
	if m := s.master.Load(); m != nil && m.ID != is.Master {
		is.Successor = m.ID
	}
	for _, m := range *s.members.Load() {
		if m.quiet() {
			is.Quiet = append(is.Quiet, m.ID)
		} else if m.ID == is.Master && m == s.master.Load() {
			is.Serving, _ = m.isUp()
		}
	}
	return is
}

// confirm records what the master has reported about itself.
func (s *replicaSet) confirm(m *member, rule *v1.PlacementRule) {
	s.mu.Lock()
	news := s.master.Load() == m && (s.confirmed != m.ID || s.placement.GetVersion() != rule.GetVersion())
	if news {
		s.confirmed = m.ID
		s.placement = rule
	}
	s.mu.Unlock()
	if news {
		s.any.ring()
	}
}
