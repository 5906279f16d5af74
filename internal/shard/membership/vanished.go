package membership

// Vanished reports whether a node has gone without a leave notice, and is still being looked for.
func (m *Membership) Vanished(name string) bool {
	g := m.gossip
	if g == nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	_, ok := g.vanished[name]
	return ok
}
