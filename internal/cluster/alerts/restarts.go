package alerts

import (
	"maps"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
)

const (
	// maxRestarts limits the restarts of all nodes that are remembered.
	maxRestarts = 1000
	// settledAfter is how long after a restart a node leaves the sending to others.
	settledAfter = 3 * time.Minute
)

// run is one life of a node's process; see standing.Run.
type run struct {
	Node string `json:"node"`
	Run  string `json:"run"`
}

// restart is the beginning of a run that has followed another.
type restart struct {
	run
	Ago time.Duration `json:"ago"`
}

// restarts has the recent ones of all nodes. Nodes share them, because a sender that has restarted knows of none, not even its own.
type restarts map[run]time.Time

func (r restarts) note(s restart, now time.Time) {
	if _, known := r[s.run]; !known && s.Ago < doctor.RestartPeriod && len(r) < maxRestarts {
		r[s.run] = now.Add(-s.Ago)
	}
}

// all returns them, and forgets those that are too old.
func (r restarts) all(now time.Time) (list []restart) {
	maps.DeleteFunc(r, func(_ run, at time.Time) bool { return now.Sub(at) >= doctor.RestartPeriod })
	for run, at := range r {
		list = append(list, restart{run, now.Sub(at)})
	}
	return list
}

// of returns how long ago those of a node were, the earliest first.
func (r restarts) of(node string, now time.Time) (ago []time.Duration) {
	for _, s := range r.all(now) {
		if s.Node == node {
			ago = append(ago, s.Ago)
		}
	}
	slices.Sort(ago)
	slices.Reverse(ago)
	return ago
}
