package plan

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

// Length is how long faults keep beginning. The cluster forms before that, and settles afterwards.
const Length = 3 * time.Minute

// Plan is all that a seed decides in advance.
type Plan struct {
	Seed    uint64
	Cluster Cluster
	Load    Load
	Faults  []Fault // by their beginning
}

// Cluster has the nodes and their machines. Each node has all roles.
type Cluster struct {
	Sets, Members int
	Buckets       int
	// Ring places partitions on the hash ring instead of at their masters.
	Ring bool
	// Small has little memory for rows and a short log, so that flushes, reads of tables, snapshots and copies happen within a run.
	Small bool
	// Latency and SyncTime are the least times of a packet and of a sync.
	Latency, SyncTime time.Duration
	// Bandwidth is the bytes per second of each connection, or 0 for no limit.
	Bandwidth int
	// Upgrade begins at the feature level of the last release. The nodes are restarted in turn, and the level is raised before the faults begin.
	Upgrade bool
}

// Nodes counts them.
func (c Cluster) Nodes() int { return c.Sets * c.Members }

// Load has the features that clients use besides plain tasks.
type Load struct {
	Keys, Unique, Dependencies, Schedules, Steps bool
	// Partitions is how many each queue has at first.
	Partitions int
	// Payload is the size of the tasks in a burst.
	Payload int
	// Heavy builds up a backlog of large tasks, which takes half of the bandwidth.
	Heavy bool
	// Limit has two queues share the quotas of a provider.
	Limit bool
	// Outage follows the faults, if it has a length.
	Outage Outage
}

// Outage is a time for which all tasks of a backlog fail.
type Outage struct {
	Length time.Duration
	Tasks  int
}

// Draw returns the plan of a seed.
func Draw(seed uint64) Plan {
	r := source{rand.New(rand.NewPCG(seed, 0x5eed))}
	p := Plan{Seed: seed}
	p.Cluster = Cluster{
		Sets:     1,
		Members:  oneOf(r, 3, 3, 3, 3, 3, 4, 5, 5),
		Buckets:  oneOf(r, 16, 64, 300),
		Ring:     r.chance(0.2),
		Small:    r.chance(0.5),
		Latency:  oneOf(r, 50*time.Microsecond, 250*time.Microsecond, time.Millisecond, 4*time.Millisecond),
		SyncTime: oneOf(r, 100*time.Microsecond, time.Millisecond, 5*time.Millisecond, 15*time.Millisecond),
		Upgrade:  r.chance(0.1),
	}
	if p.Cluster.Members == 3 && r.chance(0.25) {
		p.Cluster.Sets = 2
	}
	p.Load = Load{
		Keys: r.chance(0.4), Unique: r.chance(0.4), Dependencies: r.chance(0.4), Schedules: r.chance(0.4), Steps: r.chance(0.4),
		Partitions: oneOf(r, 1, 1, 2, 4),
		Payload:    oneOf(r, 16, 256, 4096),
	}
	if p.Cluster.Nodes() == 3 && r.chance(0.15) {
		p.Load.Heavy = true
		p.Cluster.Small = true
		// An owner on another node would read megabytes ahead, and its other calls would wait behind those for seconds.
		p.Cluster.Ring = false
		p.Cluster.Bandwidth = 512 << 10
	}
	p.Faults = drawFaults(r, p.Cluster, p.Load)
	// Limits need the newest level from the start.
	p.Load.Limit = !p.Cluster.Upgrade && r.chance(0.3)
	switch {
	case seed%100 == 0:
		p.Load.Outage = Outage{Length: time.Hour, Tasks: 10_000}
	case seed%10 == 0:
		p.Load.Outage = Outage{Length: time.Minute, Tasks: 1000}
	}
	return p
}

func (c Cluster) String() string {
	text := fmt.Sprintf("%d × %d nodes, %d buckets, packets of %v, syncs of %v", c.Sets, c.Members, c.Buckets, c.Latency, c.SyncTime)
	if c.Ring {
		text += ", hash ring"
	}
	if c.Small {
		text += ", short log"
	}
	if c.Bandwidth > 0 {
		text += fmt.Sprintf(", %d KiB/s for each connection", c.Bandwidth>>10)
	}
	return text
}

func (l Load) String() string {
	parts := []string{fmt.Sprintf("%d partitions, bursts of %d-byte tasks", l.Partitions, l.Payload)}
	names := []string{"keys", "unique values", "dependencies", "schedules", "steps", "heavy writes", "a limit", "an outage"}
	for i, used := range []bool{l.Keys, l.Unique, l.Dependencies, l.Schedules, l.Steps, l.Heavy, l.Limit, l.Outage.Length > 0} {
		if used {
			parts = append(parts, names[i])
		}
	}
	return strings.Join(parts, ", ")
}

type source struct{ *rand.Rand }

func (r source) chance(p float64) bool { return r.Float64() < p }

// between draws whole milliseconds.
func (r source) between(from, to time.Duration) time.Duration {
	return (from + time.Duration(r.Int64N(int64(to-from)))).Truncate(time.Millisecond)
}

func oneOf[T any](r source, choices ...T) T { return choices[r.IntN(len(choices))] }
