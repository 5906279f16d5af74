package world

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/plan"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
)

// startPlain starts the queue that gets the bursts. Beside the SDK, it has clients that give up on a node soon, repeat their
// calls at another, and do all that a worker can do with a lease.
func (l *load) startPlain() {
	q := l.newQueue("plain", &v1.QueueConfig{})
	l.plain = q
	l.produce(func() { l.addImpatiently(recorded.NewTask(32), recorded.NewTask(32)) })
	random := rand.New(rand.NewPCG(rand.Uint64(), 0))
	l.produce(func() {
		ctx := context.Background()
		// Errors are in the history.
		tasks, _ := l.impatient().Poll(ctx, 8, 3*time.Second, 3*time.Second)
		work := recorded.Plan(random, tasks)
		_, _ = l.impatient().Extend(ctx, work.Extend, 5*time.Second)
		_, _ = l.impatient().Fail(ctx, work.Fail, time.Second, false)
		_, _ = l.impatient().Fail(ctx, work.Dead, 0, true)
		_, _ = l.impatient().Release(ctx, work.Release)
		unknown, _ := l.impatient().Complete(ctx, append(work.Complete, work.Extend...))
		_, _ = l.impatient().Complete(ctx, unknown)
	})
}

// impatient returns a client of the plain queue at a random node.
func (l *load) impatient() *recorded.Client {
	c := recorded.New(l.w.operator.any(), l.plain.recorder, l.plain.name, "impatient")
	c.Limit = between(50*time.Millisecond, 2*time.Second)
	return c
}

func (l *load) addImpatiently(tasks ...*v1.TaskSpec) {
	for try := 0; try < 5 && len(tasks) > 0; try++ {
		tasks, _ = l.impatient().Add(context.Background(), tasks) // Errors are in the history.
	}
}

// someKey returns one of a few keys, which change over time. So some are busy while partitions change, and others start afterwards.
func someKey() string { return fmt.Sprint("key-", int(process.Now()/(10*time.Second))+rand.IntN(3)) }

func (l *load) startKeys() {
	ordered := l.newQueue("ordered", &v1.QueueConfig{Ordered: true})
	limited := l.newQueue("limited", &v1.QueueConfig{Concurrency: proto.Int32(3), KeyConcurrency: proto.Int32(2)})
	for _, q := range []*queue{ordered, limited} {
		l.produce(func() {
			key := someKey()
			l.add(q, switchyard.Task{Key: key}, switchyard.Task{Key: key}, switchyard.Task{Key: key}, switchyard.Task{Key: someKey()})
		})
	}
}

func (l *load) startUnique() {
	q := l.newQueue("unique", &v1.QueueConfig{})
	task := func() switchyard.Task {
		key := someKey()
		modes := []switchyard.Unique{
			switchyard.KeepFirst("first " + key), switchyard.KeepFirstFor("window "+key, 4*time.Second), switchyard.Replace("replace " + key),
			switchyard.Debounce("debounce "+key, time.Second, 3*time.Second), switchyard.RunAgain("again " + key),
		}
		return switchyard.Task{Unique: modes[rand.IntN(len(modes))]}
	}
	for range 2 {
		l.produce(func() { l.add(q, task(), task(), task()) })
	}
}

func (l *load) startDependencies() {
	parents := l.newQueue("parents", &v1.QueueConfig{})
	dependents := l.newQueue("dependents", &v1.QueueConfig{})
	dependents.parents = parents
	l.produce(func() {
		added := l.add(parents, switchyard.Task{}, switchyard.Task{Key: someKey()}, switchyard.Task{Delay: rand.N(2 * time.Second)})
		l.add(dependents, switchyard.Task{After: switchyard.Refs(added...)})
	})
}

// startSchedules puts a schedule that makes up for all runs that it misses.
func (l *load) startSchedules() {
	const name, every = "tick", 2 * time.Second
	q := l.newQueue("scheduled", &v1.QueueConfig{})
	first := time.Now().Truncate(time.Second).Add(5 * time.Second)
	last := first.Add(plan.Length - 10*time.Second)
	spec := &v1.ScheduleSpec{
		Every: durationpb.New(every), StartAt: timestamppb.New(first), EndAt: timestamppb.New(last),
		Missed: v1.ScheduleSpec_MISSED_ALL, Task: &v1.TaskSpec{Kind: "work"},
	}
	l.w.await("a schedule cannot be put", func(ctx context.Context) error {
		_, err := v1.NewScheduleServiceClient(l.w.operator.any()).PutSchedule(ctx, &v1.PutScheduleRequest{Queue: q.name, Name: name, Spec: spec})
		return err
	})
	for at := first; !at.After(last); at = at.Add(every) {
		q.fires = append(q.fires, history.Fire{Schedule: name, At: at.UnixNano()})
	}
	l.producers.Go(func() { time.Sleep(time.Until(last)) })
}

// allFired returns an error until the last run of the queue's schedule has been delivered.
func (q *queue) allFired() error {
	if len(q.fires) == 0 {
		return nil
	}
	last := q.fires[len(q.fires)-1]
	if !slices.ContainsFunc(q.recorder.Records(), func(r history.Record) bool { return r.Fire == last }) {
		return fmt.Errorf("the last run of the schedule in queue %s is missing", q.name)
	}
	return nil
}
