package plan

import (
	"cmp"
	"slices"
	"time"
)

// Kind is a kind of fault.
type Kind string

// The faults of a machine.
const (
	Kill     Kind = "kill"
	PowerCut Kind = "power cut"
	Stop     Kind = "clean stop"
	Pause    Kind = "pause"
	// LoseDisk restarts a node with an empty data directory.
	LoseDisk    Kind = "lost disk"
	SlowDisk    Kind = "slow disk"
	StalledDisk Kind = "stalled disk"
	FullDisk    Kind = "full disk"
	FailingDisk Kind = "failing disk"
)

// The faults of the network.
const (
	// Isolate drops all packets of a node, also those of clients.
	Isolate Kind = "isolation"
	// Split drops the packets between two nodes and all others.
	Split Kind = "split"
	// CutLink drops the packets from one node to another, or in both directions.
	CutLink Kind = "cut link"
	// BlockLink has an Effect on the connections that one node opens to another.
	BlockLink Kind = "blocked link"
	// Forget leaves some of a node's connections with other nodes silent for good.
	Forget Kind = "forgotten connections"
	// Deaf has an Effect on the connections that all other nodes open to one.
	Deaf Kind = "node that nobody can call"
)

// What operators do.
const (
	// Replace removes a member, empties its data directory and adds it again.
	Replace     Kind = "replaced member"
	HandOver    Kind = "hand-over"
	MoveBuckets Kind = "moving buckets"
	Repartition Kind = "changed partitions"
)

// Kinds lists them all.
var Kinds = []Kind{
	Kill, PowerCut, Stop, Pause, LoseDisk, SlowDisk, StalledDisk, FullDisk, FailingDisk, Isolate, Split, CutLink, BlockLink, Forget, Deaf,
	Replace, HandOver, MoveBuckets, Repartition,
}

// lastingKinds leave a node half working, so that nobody may notice for a long time. Disks are listed twice to make them likelier.
var lastingKinds = []Kind{SlowDisk, SlowDisk, StalledDisk, StalledDisk, FullDisk, CutLink, BlockLink, Deaf}

// Effect is what happens to a blocked connection.
type Effect string

// The effects.
const (
	Silent  Effect = "silent"
	Refused Effect = "refused"
	Closed  Effect = "accepted and closed"
)

// Target says which members of a replica set a fault hits. Roles are looked up when it begins.
type Target int

// The targets.
const (
	Master Target = iota
	Replica
	// All applies to slow and stalled disks, kills and power cuts.
	All
	// Troubled is the member that a fault has hit last, or a replica if there is none.
	Troubled
)

// Fault is one thing that goes wrong, and ends after a while.
type Fault struct {
	Kind    Kind
	At, For time.Duration
	// AfterElection, unless it is 0, delays the fault until so long after the next election, if one comes within seconds.
	AfterElection time.Duration
	// Burst is the number of adds that are sent as it begins.
	Burst  int
	Set    int
	Target Target
	Effect Effect
	// Delay is what a slow disk adds to each sync.
	Delay time.Duration
	// Seed decides the rest, such as which replica.
	Seed uint64
}

// SyncsPerRecovery is how many syncs in a row an election and the loading of a partition may need. On slow disks, their time
// is added to the limit of liveness.
const SyncsPerRecovery = 20

// MaxFaults limits a plan, so that a set of its faults fits into 64 bits.
const MaxFaults = 64

func drawFaults(r source, c Cluster, l Load) (faults []Fault) {
	kinds := drawKinds(r, c)
	gaps := []time.Duration{3 * time.Second, 10 * time.Second}
	if l.Heavy {
		// Much data matters when a member has to catch up, and that takes a while.
		kinds = append(kinds, oneOf(r, LoseDisk, Replace), oneOf(r, Kill, Isolate), HandOver)
		gaps = []time.Duration{5 * time.Second, time.Minute}
	}
	// Long faults show whether work goes on, and many short ones try more coincidences.
	long := oneOf(r, 0.2, 0.6, 0.9)
	var lasting Fault
	if r.chance(0.4) {
		lasting = drawLasting(r, c)
		faults = append(faults, lasting)
	}
	// Slow disks matter most in an election, but few episodes leave a majority without its master for long enough.
	electionDue := lasting.Kind == SlowDisk && lasting.Target == All
	for start := time.Second; start < Length; {
		isLong := r.chance(long)
		episode := drawEpisode(r, c, kinds, isLong)
		if electionDue && start >= lasting.At {
			electionDue = false
			isLong = true
			episode = []Fault{drawLossOfMaster(r, c, lasting.Set)}
		}
		end := start
		for _, f := range episode {
			f.At += start
			if isLong && lasting.At <= f.At && f.At < lasting.At+lasting.For {
				f.For += SyncsPerRecovery * lasting.Delay
			}
			faults = append(faults, f)
			end = max(end, f.At+f.For)
		}
		start = end + r.between(0, oneOf(r, gaps...))
	}
	slices.SortStableFunc(faults, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
	return faults[:min(len(faults), MaxFaults)]
}

func drawKinds(r source, c Cluster) (kinds []Kind) {
	if c.Sets > 1 {
		kinds = append(kinds, MoveBuckets)
	}
	// Crashes are the most common faults, so each other kind should often meet one.
	if r.chance(0.4) {
		kinds = append(kinds, oneOf(r, Kill, PowerCut))
	}
	// An operator often reacts to trouble in this way.
	if r.chance(0.3) {
		kinds = append(kinds, HandOver)
	}
	for n := len(kinds) + 1 + r.IntN(3); len(kinds) < n; {
		if k := oneOf(r, Kinds...); k != MoveBuckets && !slices.Contains(kinds, k) {
			kinds = append(kinds, k)
		}
	}
	return kinds
}

// drawLasting returns a fault that goes on while several episodes come and go.
func drawLasting(r source, c Cluster) Fault {
	f := drawFault(r, c, oneOf(r, lastingKinds...), true)
	f.At = r.between(0, Length/3)
	f.For = r.between(Length/3, Length*2/3)
	if f.Target != All {
		f.Target = oneOf(r, Master, Replica, Replica)
	}
	return f
}

// drawLossOfMaster returns a long fault that takes a replica set's master away.
func drawLossOfMaster(r source, c Cluster, set int) Fault {
	f := drawFault(r, c, oneOf(r, Kill, Pause, Isolate), true)
	f.Set = set
	f.Target = Master
	return f
}

// drawEpisode returns faults that begin within seconds of time 0. In a long one, they all outlast the limit of liveness.
func drawEpisode(r source, c Cluster, kinds []Kind, long bool) []Fault {
	episode := []Fault{drawFault(r, c, oneOf(r, kinds...), long)}
	for range oneOf(r, 0, 1, 1, 1, 2) {
		last := episode[len(episode)-1]
		// Trouble often repeats itself.
		f := drawFault(r, c, oneOf(r, last.Kind, oneOf(r, kinds...)), long)
		f.At = last.At
		if r.chance(0.6) {
			f.Set = last.Set
			f.AfterElection = r.between(time.Millisecond, oneOf(r, 100*time.Millisecond, 2*time.Second))
		} else {
			f.At += r.between(0, oneOf(r, time.Second, 5*time.Second))
		}
		episode = append(episode, f)
	}
	// An operator often hands the mastership back to a member that has returned.
	if last := episode[len(episode)-1]; last.Kind != HandOver && slices.Contains(kinds, HandOver) && r.chance(0.4) {
		back := drawFault(r, c, HandOver, long)
		back.At = last.At + last.For + r.between(0, 3*time.Second)
		back.Set = last.Set
		back.Target = Troubled
		episode = append(episode, back)
	}
	return episode
}

func drawFault(r source, c Cluster, kind Kind, long bool) Fault {
	f := Fault{
		Kind:   kind,
		For:    r.between(50*time.Millisecond, oneOf(r, time.Second, 4*time.Second)),
		Set:    r.IntN(c.Sets),
		Target: oneOf(r, Master, Master, Master, Replica, Troubled),
		Effect: oneOf(r, Silent, Refused, Closed),
		Seed:   r.Uint64(),
	}
	if kind == SlowDisk {
		f.Delay = oneOf(r, 50*time.Millisecond, 300*time.Millisecond, time.Second, time.Second)
	}
	if long {
		f.For = r.between(14*time.Second, oneOf(r, 17*time.Second, 17*time.Second, 30*time.Second))
	}
	if r.chance(0.7) {
		f.Burst = 5 + r.IntN(50)
	}
	switch {
	case (kind == StalledDisk || kind == Kill || kind == PowerCut) && r.chance(0.15):
		f.Target = All
	// Disks are often of one make, or on shared storage.
	case kind == SlowDisk && r.chance(0.5):
		f.Target = All
	// A replica's errors are less likely to be noticed.
	case kind == FailingDisk:
		f.Target = oneOf(r, Master, Replica)
	// The target of a hand-over is the successor.
	case kind == HandOver:
		f.Target = oneOf(r, Master, Replica, Replica, Troubled, Troubled)
	}
	return f
}
