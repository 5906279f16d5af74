package membership

import "slices"

// Subscription hears of changes. Close it when it is no longer needed.
type Subscription struct {
	m        *Membership
	role     Role
	metadata bool
	links    bool
	c        chan struct{}
}

// Subscribe hears when the nodes that act in all of the roles change, or what they tell
// of themselves; with no role, when any node does, active or not.
func (m *Membership) Subscribe(r Role) *Subscription {
	return m.subscribe(&Subscription{role: r})
}

// SubscribeEntries hears when entries change.
func (m *Membership) SubscribeEntries() *Subscription {
	return m.subscribe(&Subscription{metadata: true})
}

func (m *Membership) subscribe(s *Subscription) *Subscription {
	s.m, s.c = m, make(chan struct{}, 1)
	s.ring()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.subs[s] = struct{}{}
	return s
}

// C has a value when there is something new since one was last taken from it, and at
// first. Who takes it and then looks at the View, or the entries, misses nothing; changes in
// quick succession are heard as one.
func (s *Subscription) C() <-chan struct{} { return s.c }

// Close ends the subscription. C is not closed.
func (s *Subscription) Close() {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	delete(s.m.subs, s)
}

func (s *Subscription) concerns(old, v *View) bool {
	if s.metadata {
		return false
	}
	if s.links {
		return !slices.Equal(old.Active(0), v.Active(0))
	}
	if s.role == 0 && !slices.EqualFunc(old.Nodes(), v.Nodes(), sameButForLinks) {
		return true
	}
	return !slices.EqualFunc(old.Active(s.role), v.Active(s.role), sameButForLinks)
}

func (s *Subscription) ring() {
	select {
	case s.c <- struct{}{}:
	default:
	}
}
