package partitiontest

import (
	"encoding/binary"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/measure/simulate/events"
)

// Options of a Queue. The zero value of a field takes its default.
type Options struct {
	// Partitions are the numbers of the partitions that there are. Default: the root alone.
	Partitions []int32
	// Settings are the queue's. Default partition.DefaultSettings.
	Settings   partition.Settings
	Limits     partition.Limits
	Forwarding partition.Forwarding
	// Level is the feature level with which partitions are loaded. Default: the newest.
	Level feature.Level
	// Seed decides all that is random in the partitions.
	Seed uint64
	// Clock is the virtual time, which a simulation shares with its own events. Default: one of the queue's own.
	Clock *events.Queue
	// Begin is called with each piece of work that a partition begins, and decides what becomes of it:
	// it may end it at once, plan its end, keep it, or forget it. Default: it ends when the clock next runs.
	Begin func(*Work)
	// SameProcess says whether a partition and its neighbour are in one process, each time they speak. Default: never.
	SameProcess func() bool
	// Isolates says that the workers keep suspects apart. Forwarded polls do not.
	Isolates bool
	// StartJob is called with each background job that a partition begins. Default: jobs do not run.
	StartJob func(*Runner, partition.Job)
}

// Queue is one queue in virtual time.
type Queue struct {
	Options
	Store   *Store
	runners map[int32]*Runner
	order   []*Runner
	calls   uint64
	ids     uint64
}

// start is what wall clocks show when the virtual time is 0.
const start = 1_700_000_000 * int64(time.Second)

// New makes a queue without tasks, and loads its partitions.
func New(o Options) *Queue {
	if o.Partitions == nil {
		o.Partitions = []int32{0}
	}
	if o.Settings.LeaseTime == 0 {
		o.Settings = partition.DefaultSettings()
	}
	if o.Level == 0 {
		o.Level = feature.Newest
	}
	if o.Clock == nil {
		o.Clock = &events.Queue{}
	}
	q := &Queue{Options: o, Store: &Store{}, runners: map[int32]*Runner{}}
	if q.Begin == nil {
		q.Begin = func(w *Work) { q.Clock.After(0, w.End) }
	}
	for _, n := range o.Partitions {
		r := &Runner{Queue: q, ID: routing.Partition{Namespace: "namespace", Queue: "queue", Number: n}}
		q.runners[n] = r
		q.order = append(q.order, r)
		r.Load()
	}
	return q
}

// At returns the runner of a partition.
func (q *Queue) At(number int32) *Runner { return q.runners[number] }

// All returns the runners of all partitions, in the order of Options.Partitions.
func (q *Queue) All() []*Runner { return q.order }

// Pass lets time pass, and everything happen that is due meanwhile.
func (q *Queue) Pass(d time.Duration) { q.Clock.Run(q.Clock.Now + d) }

// Rest lets everything happen that is due now.
func (q *Queue) Rest() { q.Pass(0) }

// Now is the virtual time in unix nanoseconds.
func (q *Queue) Now() int64 { return start + int64(q.Clock.Now) }

// NewID makes ids of tasks in the order of time, as clients do.
func (q *Queue) NewID() (id routing.TaskID) {
	q.ids++
	binary.BigEndian.PutUint64(id[:], uint64(q.Now()/1e6)<<16|0x7000)
	binary.BigEndian.PutUint64(id[8:], q.ids)
	return id
}
