package scaling

// How many tasks a queue takes is known in two ways. The root sees its own share at once, but that is a sample: in a short
// window, or with uneven keys, it may get nothing of a busy queue. The reports of all partitions are exact, but come only
// once in an interval, and some may be missing. Either is reason enough to grow. To shrink, both have to agree, and time
// about which nothing is known never counts as time without tasks.

// load is what is known about the adds of a queue.
type load struct {
	recent    rates // for all rules: from the root's share or, with a backlog cap, from the reports
	reported  rates // for the rules that shrink: from the reports, over at least an interval
	added     map[int32]tally
	addedAt   int64 // of the last report
	sampledAt int64 // of the last look at the root's share
}

// tally is how many tasks a partition had taken at a time, and how many per nanosecond before that.
type tally struct {
	tasks, at int64
	pace      float64
}

// byReports says whether the root's share is no sample of the load: with a backlog cap, the others may get more, or less.
func (m *Manager) byReports() bool { return m.st.cap > 0 }

// knownUntil returns the time up to which load.recent has been counted.
func (m *Manager) knownUntil(now int64) int64 {
	if m.byReports() {
		return m.addedAt
	}
	return now
}

// writing returns how many partitions take new tasks.
func (m *Manager) writing() int32 {
	if m.st.managed() {
		return m.st.write
	}
	return m.set.Configured
}

// count takes how many tasks a partition has taken since its last report.
func (m *Manager) count(now int64, r Report) {
	before, known := m.added[r.Partition]
	next := tally{tasks: r.Added, at: now}
	m.addedAt = now
	if !known {
		m.added[r.Partition] = next
		for _, w := range m.reported {
			w.since = now
		}
		return
	}
	took, n := float64(max(now-before.at, 1)), float64(r.Added-before.tasks)
	if n >= 0 {
		next.pace = n / took
	} else {
		// It has left memory, and what it took before that is lost. The best guess is that it went on as before.
		n = max(float64(r.Added), before.pace*took)
	}
	m.added[r.Partition] = next
	m.reported.spread(before.at, now, n)
	if m.byReports() {
		m.recent.spread(before.at, now, n)
	}
}

// allReported says whether every partition that takes tasks was in the last round of reports.
func (m *Manager) allReported() bool {
	for p := range m.writing() {
		if t, known := m.added[p]; !known || t.at != m.addedAt {
			return false
		}
	}
	return true
}

// byRules moves a count to where the rules want it. A rule that lowers it is looked at only when every window has been
// observed in full, and one that raises it when its own has; what raises it wins.
func (m *Manager) byRules(now int64, count int32) int32 {
	now = m.knownUntil(now)
	if m.allReported() && m.recent.observed(now) && m.reported.observed(m.addedAt) {
		for _, rule := range m.set.Down {
			recent, _ := m.recent.find(rule.Window).rate(now)
			reported, _ := m.reported.find(max(rule.Window, m.set.Interval)).rate(m.addedAt)
			count = min(count, max(1, partitionsFor(max(recent, reported), rule.Rate)))
		}
	}
	for _, rule := range m.set.Up {
		if rate, ok := m.recent.find(rule.Window).rate(now); ok {
			count = max(count, partitionsFor(rate, rule.Rate))
		}
	}
	return count
}
