package forecast

import (
	"maps"
	"math"
	"slices"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/meter"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Limits are the settings of a queue that decide when tasks start. nil means no limit.
type Limits struct {
	Paused      bool
	Rate        *float64
	Concurrency *int32
	// Partitions share the rate limits of fairness keys equally.
	Partitions int
	// FairnessRate is for each fairness key, times its weight. FairnessRates and Weights override it for single keys.
	FairnessRate           *float64
	FairnessRates, Weights map[string]float64
	// KeyConcurrency is for each key, unless it is in KeyOverrides.
	KeyConcurrency    *int32
	KeyOverrides      map[string]int32
	Ordered, SkipDead bool
}

// weight returns the weight of a fairness key whose tasks say w.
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
	// Root says that it is partition 0.
	Root bool `json:",omitempty"`
	// Waiting counts the tasks that are neither leased nor dead.
	Waiting, Leased int64
	Streams         []Stream
	// Partial says that tasks are missing whose time comes before that of the task, or has come.
	Partial bool
	// Stuck is why some tasks that wait for their keys will never start, and Unplaced counts the held tasks that follow no
	// task of the survey. Both are for the forecast of a whole queue.
	Stuck    Cause   `json:",omitempty"`
	Unplaced float64 `json:",omitempty"`
	// Lined tasks wait for keys that have so many LineSlots together. Both are 0 if there are too many keys to tell.
	Lined, LineSlots float64 `json:",omitempty"`
	// Mortal says that tasks may have deadlines. Deadlines has those of the backlog, if that was read.
	Mortal    bool       `json:",omitempty"`
	Deadlines []Deadline `json:",omitempty"`
	// Few is set if tasks wait for their keys, and there are so few that all can be listed.
	Few *Few `json:",omitempty"`
	// Task is the one that was asked about, if it is waiting or leased.
	Task *Task
}

// Few lists the tasks of a partition that are running, ready or wait for their keys. Those of one stream, and those of one
// line, are in their order.
type Few struct {
	Tasks []Single
	// Slots has the limit of each key. Keys are numbered from 1, and Own is that of the task in question.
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
	// Mixed says that it stands for many small keys, whose weights and rates it sums up.
	Mixed  bool `json:",omitempty"`
	Weight float64
	// Rate is the partition's part of the key's limit, in tasks per second, and Tokens what is left of it.
	Rate   *float64 `json:",omitempty"`
	Tokens float64  `json:",omitempty"`
	// Lead is after how many rounds of its priority its first task goes. A key of weight 1 has one turn per round.
	Lead     float64
	Arrivals float64 `json:",omitempty"` // per second
	// HeldArrivals are further ones, which have to wait for their keys.
	HeldArrivals float64 `json:",omitempty"`
	// Held is how many of a sample of the tasks that wait for their keys are of this stream. InLine has the places of its
	// tasks among the first ones in the line of the task in question.
	Held    float64   `json:",omitempty"`
	InLine  []int     `json:",omitempty"`
	Ready   []Run     `json:",omitempty"`
	Running []Running `json:",omitempty"`
	Timed   []Timed   `json:",omitempty"`
}

// Run is a number of ready tasks that are alike.
type Run struct {
	Count float64
	// Followers is how many tasks wait for the key's slot of each of them, one after the other.
	Followers float64 `json:",omitempty"`
	// Own says that they have the key of the task in question, and Task that this is the task itself.
	Own  bool `json:",omitempty"`
	Task bool `json:",omitempty"`
	// The first of them has waited from the time From on, and the last from To. Times before the survey are negative.
	From, To float64 `json:",omitempty"`
}

// absorb takes in the times of tasks that are appended.
func (r *Run) absorb(later Run) { r.From, r.To = min(r.From, later.From), max(r.To, later.To) }

// Running are tasks that workers have had for Age seconds.
type Running struct {
	Run
	Age float64
	// Stuck is in how many seconds their leases expire if the workers are silent, and otherwise 0.
	Stuck float64 `json:",omitempty"`
}

// Timed are tasks that become ready in so many seconds.
type Timed struct {
	Run
	In float64
}

// Task is the task whose start is in question.
type Task struct {
	ID, Key string
	// Stream is the index of its stream. If Ready is set, it has its place there already.
	Stream int
	Ready  bool
	// Leased says that a worker has had it for Age seconds. Stuck is as in Running.
	Leased     bool
	Age, Stuck float64
	// Unheard is for how many seconds nothing has been heard of its lease, if that counts in Activity.Unheard.
	Unheard float64 `json:",omitempty"`
	// Due is in how many seconds its time comes, and Attempts how many it has had.
	Due      float64
	Attempts int32
	// From is as in Run, once the task is ready.
	From float64
	// Expires is in how many seconds its time to live ends.
	Expires *float64
	// Ahead is the number of ready tasks in its partition that go before it.
	Ahead          float64
	AheadEstimated bool
	Line           *Line
	// Open is the number of its dependencies that have not ended, or -1 for an open batch. Parents has the first of them.
	Open     int64
	Parents  []Parent
	RunAgain bool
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
	// Delayed has the two of the group's earlier tasks, apart from the first, whose times come last, in descending order.
	// Unsure says that some of the earlier tasks wait for others outside of the group, or were not looked at.
	Delayed []Delayed `json:",omitempty"`
	Unsure  bool      `json:",omitempty"`
}

// Delayed is a task of a group whose time comes in so many seconds. Tasks have to run from then on, including itself,
// before the task in question can.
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
