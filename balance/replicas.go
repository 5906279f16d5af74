package balance

// join makes a new node share the verdict of another replica of its address.
func (n *Node) join(replica *Node) {
	v := replica.health.verdict
	n.mu, n.health.verdict = replica.mu, v
	n.mu.Lock()
	defer n.mu.Unlock()
	n.clean.Store(replica.clean.Load())
	replicas := []*Node{n}
	for _, r := range v.replicas {
		if r.drained.Load() {
			v.cleanFrom -= r.results[Success].Load() // Only the difference to successes matters.
		} else {
			replicas = append(replicas, r)
		}
	}
	v.replicas = replicas
	n.publish()
}

func (v *verdict) successes() (sum uint64) {
	for _, n := range v.replicas {
		sum += n.results[Success].Load()
	}
	return sum
}

func (v *verdict) setClean(clean bool) {
	for _, n := range v.replicas {
		n.clean.Store(clean)
	}
}

// publishAll publishes all replicas, and returns them if the status of any has changed.
func (v *verdict) publishAll() (changed []*Node) {
	for _, n := range v.replicas {
		if n.publish() {
			changed = v.replicas
		}
	}
	return changed
}

func (b *Balancer) statusesChanged(nodes []*Node) {
	for _, n := range nodes {
		b.statusChanged(n)
	}
}
