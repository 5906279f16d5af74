package meter

import (
	"cmp"
	"hash/fnv"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

// Activity is what the owner of a partition knows beyond its rows. It is zero for a partition that is not loaded.
// It travels between nodes as JSON, so its field names are fixed.
type Activity struct {
	Workers []Worker
	// Asked is the number of tasks that waiting polls ask for.
	Asked int64
	// Silent is the number of leases whose workers are silent.
	Silent int64 `json:",omitempty"`
	// Unheard has the other leases whose workers may have died.
	Unheard lag.Unheard `json:",omitzero"`
	// RunTime and RunSquare are the mean and the mean square of the durations of about the last Runs attempts.
	Runs, RunTime, RunSquare float64
	// Finished counts the attempts that ended in the last FinishedIn seconds. Behind is set if tasks were ready throughout.
	Finished   int64
	FinishedIn float64
	Behind     bool
	Arrivals   []Arrival
	// Tokens is what is left of the queue's rate limit. Only a root knows it. KeyTokens has the same for fairness keys
	// that wait for their limits.
	Tokens    *float64
	KeyTokens map[string]float64
	// Lingering is the number of ready tasks in memory that have waited for a second. If workers have refused tasks,
	// Refused counts these for some kinds that no worker is known to take.
	Lingering int64            `json:",omitempty"`
	Refused   map[string]int64 `json:",omitempty"`
	// Leases stay on the node, where a survey summarises them.
	Leases []Lease `json:"-"`
}

// Lease is a task that a worker has held for Age seconds. If the worker is silent, Stuck is the seconds until the lease
// expires. If the lease counts in Activity.Unheard, Unheard is the seconds since it was last extended.
type Lease struct {
	Seq        uint64
	Age, Stuck float64
	Unheard    float64
	Key        string
	Priority   uint8
}

// Arrival is a steady flow of new tasks, in tasks per second. With Mixed, it stands for many fairness keys.
type Arrival struct {
	Priority uint8
	Key      string
	Mixed    bool
	Weight   float64
	Rate     float64
	// Held is the rate of additional tasks that have to wait for their keys.
	Held float64 `json:",omitempty"`
}

// Worker is a worker as one partition knows it.
type Worker struct {
	ID uint64 // a hash of its identity
	// Present is set if it is polling, holds a task, or is between two polls.
	Present bool `json:",omitempty"`
	// Named is set if it has listed its kinds, and Handles if the list includes the kind that was asked about.
	Named   bool `json:",omitempty"`
	Handles bool `json:",omitempty"`
}

// NewWorker returns the worker with an identity.
func NewWorker(identity string, present, named, handles bool) Worker {
	h := fnv.New64a()
	h.Write([]byte(identity))
	return Worker{h.Sum64(), present, named, handles}
}

// FirstWorkers keeps at most n workers. It prefers those that are present, and of these those that may handle the kind,
// so that no kind seems to be without a worker because of the cut.
func FirstWorkers(all []Worker, n int) []Worker {
	rank := func(w Worker) int {
		switch {
		case !w.Present:
			return 2
		case w.Named && !w.Handles:
			return 1
		}
		return 0
	}
	slices.SortFunc(all, func(a, b Worker) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.ID, b.ID)) })
	return all[:min(len(all), n)]
}

// LeastSilence is how long a worker that promised no heartbeat can go without a sign of life before it is doubted.
const LeastSilence = 30 * time.Second
