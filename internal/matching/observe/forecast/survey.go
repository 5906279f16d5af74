package forecast

import (
	"maps"
	"math"
	"slices"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/meter"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Limits are the settings of a queue that decide when tasks start. nil means no limit.
type Limits struct {
	Paused      bool
	Rate        *float64
	Concurrency *int32
	// Partitions is their number. A survey assumes that they share the rate limits of fairness keys equally.
	Partitions int
	// FairnessRate is for each fairness key, times its weight. FairnessRates and Weights override it for single keys.
	FairnessRate           *float64
	FairnessRates, Weights map[string]float64
	// KeyConcurrency is for each key, unless it is in KeyOverrides.
	KeyConcurrency    *int32
	KeyOverrides      map[string]int32
	Ordered, SkipDead bool
}

// weight returns the weight of a fairness key whose tasks specify w.
func (l *Limits) weight(key string, w float64) float64 {
	if override, ok := l.Weights[key]; ok {
		w = override
	}
	return min(max(w, rows.MinWeight), rows.UnitPass)
}

// fairnessRate returns the limit of a fairness key in one partition.
func (l *Limits) fairnessRate(key string, weight float64) *float64 {
	rate, ok := l.FairnessRates[key]
	if !ok {
		if l.FairnessRate == nil {
			return nil
		}
		rate = *l.FairnessRate * weight
	}
	// The upper bound keeps sums of rates finite, which JSON requires.
	rate = min(rate/float64(max(l.Partitions, 1)), math.MaxInt32)
	return &rate
}

// hasRoomFor reports whether the server would accept a setting for a fairness key.
func (l *Limits) hasRoomFor(key string) bool {
	keys := map[string]float64{key: 0}
	maps.Copy(keys, l.FairnessRates)
	maps.Copy(keys, l.Weights)
	return len(keys) <= api.MaxFairnessKeys
}

// slots returns how many tasks of a key may run at a time. ok is false if there is no limit.
func (l *Limits) slots(key string) (n int32, ok bool) {
	if n, ok = l.KeyOverrides[key]; !ok && l.KeyConcurrency != nil {
		n, ok = *l.KeyConcurrency, true
	}
	if l.Ordered && (!ok || n > 1) {
		return 1, true
	}
	return n, ok
}

// Survey is the summary of one partition. Its size does not depend on the number of tasks. It travels between nodes as
// JSON.
type Survey struct {
	Activity meter.Activity
	// Root is true if it is partition 0.
	Root bool `json:",omitempty"`
	// Waiting counts the tasks that are neither leased, suspended nor dead.
	Waiting, Leased int64
	// Suspended tasks wait at a step. Sampled says that their number is an estimate.
	Suspended int64 `json:",omitempty"`
	Sampled   bool  `json:",omitempty"`
	Streams   []Stream
	// Partial is true if tasks are missing that are already due, or due before the target.
	Partial bool
	// Stuck is why some tasks that wait for their keys will never start, and Unplaced counts the held tasks that follow no
	// task of the survey. Both are for the forecast of a whole queue.
	Stuck    Cause   `json:",omitempty"`
	Unplaced float64 `json:",omitempty"`
	// Lined counts the tasks that wait for their keys, and LineSlots the slots of those keys. Both are 0 if there are too
	// many keys.
	Lined, LineSlots float64 `json:",omitempty"`
	// Mortal is true if tasks may have deadlines. Deadlines has those of the backlog, if that was read.
	Mortal    bool       `json:",omitempty"`
	Deadlines []Deadline `json:",omitempty"`
	// Few is set if tasks wait for their keys, and there are so few that all can be listed.
	Few *Few `json:",omitempty"`
	// Task is the one that was asked about, if it is waiting or leased.
	Task *Task
}

// Few lists a partition's tasks that are running, ready or waiting for their keys. Each stream and each line is in order.
type Few struct {
	Tasks []Single
	// Slots has the limit of each key. Keys are numbered from 1, and Own is that of the target.
	Slots []int32
	Own   int
}

// Single is a listed task. It is ready unless it is Held by its key, or has been Leased for Age seconds. Stuck is as in Running, and
// From as in Run.
type Single struct {
	Seq                uint64
	Stream, Key        int
	Held, Leased, Task bool    `json:",omitempty"`
	Age, Stuck, From   float64 `json:",omitempty"`
}

// Stream has the tasks of one priority and fairness key, which start in the order in which they became ready.
type Stream struct {
	Priority uint8
	Key      string
	// Mixed is true if the stream merges many small keys, with the sum of their weights and rates.
	Mixed  bool `json:",omitempty"`
	Weight float64
	// Rate is the partition's part of the key's limit, in tasks per second, and Tokens what is left of it.
	Rate   *float64 `json:",omitempty"`
	Tokens float64  `json:",omitempty"`
	// Lead is the number of rounds of its priority before its first task goes. A key of weight 1 has one turn per round.
	Lead     float64
	Arrivals float64 `json:",omitempty"` // per second
	// HeldArrivals are additional arrivals that have to wait for their keys.
	HeldArrivals float64 `json:",omitempty"`
	// Held counts this stream's tasks in a sample of those that wait for their keys. InLine has their positions at the
	// front of the target's line.
	Held    float64   `json:",omitempty"`
	InLine  []int     `json:",omitempty"`
	Ready   []Run     `json:",omitempty"`
	Running []Running `json:",omitempty"`
	Timed   []Timed   `json:",omitempty"`
}

// Run is a number of ready tasks that are alike.
type Run struct {
	Count float64
	// Followers is the number of tasks lined up for the key slot of each of them.
	Followers float64 `json:",omitempty"`
	// Own is true if they have the target's key, and Task if this is the target itself.
	Own  bool `json:",omitempty"`
	Task bool `json:",omitempty"`
	// From and To are when the first and the last of them became ready. Times before the survey are negative.
	From, To float64 `json:",omitempty"`
}

// absorb extends the times to include appended tasks.
func (r *Run) absorb(later Run) { r.From, r.To = min(r.From, later.From), max(r.To, later.To) }

// Running are tasks that workers have had for Age seconds.
type Running struct {
	Run
	Age float64
	// Stuck is the seconds until their leases expire if the workers are silent, and otherwise 0.
	Stuck float64 `json:",omitempty"`
}

// Timed are tasks that become ready after In seconds.
type Timed struct {
	Run
	In float64
}

// Task is the target: the task whose start is forecast.
type Task struct {
	ID, Key string
	// Stream is the index of its stream. If Ready is set, it has its place there already.
	Stream int
	Ready  bool
	// Leased is true if a worker has had it for Age seconds. Stuck is as in Running.
	Leased     bool
	Age, Stuck float64
	// Unheard is the seconds since its lease was extended, if the lease counts in Activity.Unheard.
	Unheard float64 `json:",omitempty"`
	// Due is the seconds until it is due, and Attempts the number of attempts so far.
	Due      float64
	Attempts int32
	// From is as in Run, once the task is ready.
	From float64
	// Expires is the seconds until its time to live ends.
	Expires *float64
	// Ahead is the number of ready tasks in its partition that go before it.
	Ahead          float64
	AheadEstimated bool
	Line           *Line
	// Open is the number of its dependencies that have not ended, or -1 for an open batch. Parents has the first of them.
	Open     int64
	Parents  []Parent
	RunAgain bool
	// Joined members of its batch have been added, and Missing ones have not. Open includes those.
	Joined, Missing int64 `json:",omitempty"`
	// Suspended is the seconds until its wait at a step ends at the latest.
	Suspended *float64 `json:",omitempty"`
	// Stopping is a cancelled task that keeps the key or the unique value of this one until its worker has stopped.
	Stopping string `json:",omitempty"`
}

// Parent is a task that another one depends on.
type Parent struct{ Queue, ID string }

// Line is the wait of a task for its key.
type Line struct {
	Slots int32
	// Admitted tasks have these slots, and Before others wait ahead of the task, or more if Cut is set.
	Admitted, Before int64
	Cut              bool
	// Head is the ID of the first task of a group.
	Head      string
	HeadState HeadState
	// Delayed has the two earlier tasks of the group, besides the head, that are due last, latest first. Unsure is true if
	// some earlier tasks wait for tasks outside the group, or were not read.
	Delayed []Delayed `json:",omitempty"`
	Unsure  bool      `json:",omitempty"`
}

// Delayed is a task of a group that is due after In seconds. Tasks counts those that have to run from then on, including
// itself, before the target can.
type Delayed struct {
	ID    string
	In    float64
	Tasks int
}

// HeadState says what the first task of a group is doing.
type HeadState uint8

// The states of a head.
const (
	HeadReady HeadState = iota
	HeadLeased
	HeadTimed
	HeadDead
	HeadHeld // by other tasks than those of its group
)

func (s *Stream) count() (n float64) {
	for _, r := range s.Ready {
		n += r.Count
	}
	return n
}

// Valid reports whether a survey from another node can be simulated.
func (s *Survey) Valid() bool {
	for i := range s.Streams {
		if st := &s.Streams[i]; st.Priority > rows.MaxPriority || !(st.Weight > 0) {
			return false
		}
	}
	if few := s.Few; few != nil {
		badKey := func(n int) bool { return n < 0 || n > len(few.Slots) }
		bad := func(t Single) bool { return t.Stream < 0 || t.Stream >= len(s.Streams) || badKey(t.Key) }
		if badKey(few.Own) || slices.ContainsFunc(few.Tasks, bad) {
			return false
		}
	}
	return s.Task == nil || s.Task.Stream >= 0 && s.Task.Stream < len(s.Streams)
}
