//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// constrainedQueue is a queue of the scenario "ties", with a history of its own.
type constrainedQueue struct {
	name     string
	config   *v1.QueueConfig
	recorder *history.Recorder
	// added and ended count what clients have tried, which is exact enough to pace them.
	added, ended atomic.Int64
}

// constrainedRun is a run in which tasks relate to each other in every way.
type constrainedRun struct {
	shortcuts recorded.Shortcuts
	*run
	// limited has concurrency limits, and its dead tasks move to letters. joined has the tasks that wait for those of
	// limited, and those of the schedules.
	letters, limited, ordered, unique, joined *constrainedQueue
	queues                                    []*constrainedQueue
	fires                                     []history.Fire
	onFailure                                 *v1.FailureHandler

	// versions is an ordered queue of unique tasks, and followers has their dependents. Both are nil without withVersions.
	versions, followers *constrainedQueue

	adding, working    atomic.Bool
	producers, workers sync.WaitGroup

	// holding makes workers keep the tasks that they receive.
	holding  atomic.Bool
	families []*family // guarded by mu
	// lenient accepts a history that is too short to have reached a limit or merged an add.
	lenient bool
}

// family is a task for the queue joined, and those of limited that it waits for.
type family struct {
	parts       []*v1.TaskSpec
	last        *v1.TaskSpec
	began, done int64 // when it was being added
}

// The scenario is paced by its progress, so that a slow machine neither tests less nor is left with a long backlog.
const (
	leastPerKill = 2 // tasks that each queue must deliver
	mostWaiting  = 60
	tasksPerName = 30
)

func newConstrainedRun(r *run) *constrainedRun {
	t := &constrainedRun{run: r}
	t.letters = t.create("letters", &v1.QueueConfig{})
	t.limited = t.create("limited", &v1.QueueConfig{Concurrency: proto.Int32(12), KeyConcurrency: proto.Int32(2), DeadLetterQueue: t.letters.name})
	t.ordered = t.create("ordered", &v1.QueueConfig{Ordered: true, SkipDead: true})
	t.unique = t.create("unique", &v1.QueueConfig{KeyConcurrency: proto.Int32(2)})
	t.joined = t.create("joined", &v1.QueueConfig{KeyConcurrency: proto.Int32(1), KeyRateLimit: proto.Float64(500)})
	return t
}

// withVersions adds the queues in which tasks are superseded while others wait for them.
func (t *constrainedRun) withVersions() *constrainedRun {
	t.versions = t.create("versions", &v1.QueueConfig{Ordered: true, SkipDead: true})
	t.followers = t.create("followers", &v1.QueueConfig{})
	return t
}

func ties(r *run) {
	t := newConstrainedRun(r).withHandlers().withVersions()
	t.startClients()

	for i, partitions := range []int32{4, 16, 2} {
		t.schedule(fmt.Sprint("step-", i))
		// The first kill of a step falls among the changes, and the second among the moves of keys.
		var changes sync.WaitGroup
		for _, q := range t.queues {
			changes.Go(func() { r.setQueue(q.name, partitions) })
		}
		t.killOne()
		changes.Wait()
		r.say("%d partitions", partitions)
		t.killOne()
	}
	for r.more() {
		t.killOne()
	}
	t.drain()
}

// drain ends the producers, lets the workers empty the queues, and judges the histories.
func (t *constrainedRun) drain() {
	t.adding.Store(false)
	t.producers.Wait()
	// Dead letters and fires are in no queue while they travel, so only the histories tell when all have arrived.
	err := t.eventually(waitLimit, t.empty)
	if err == nil {
		err = t.eventually(waitLimit, t.cancelDeadDependents)
	}
	if err == nil {
		err = t.eventually(waitLimit, t.arrived)
	}
	if err == nil && t.onFailure != nil {
		err = t.eventually(waitLimit, t.handlersMatchLetters)
	}
	if err != nil {
		t.fault("%v", err)
	}
	t.working.Store(false)
	t.workers.Wait()
	t.judge()
}

func (t *constrainedRun) create(name string, config *v1.QueueConfig) *constrainedQueue {
	config.Partitions = 4
	t.putQueue(name, config)
	q := &constrainedQueue{name: name, config: config, recorder: history.NewRecorder()}
	t.queues = append(t.queues, q)
	return q
}

// schedule puts a schedule that fires every second for a while, and makes up for all that it misses.
func (t *constrainedRun) schedule(name string) {
	const fires = 10
	first := time.Now().Truncate(time.Second).Add(time.Second)
	spec := &v1.ScheduleSpec{
		Every: durationpb.New(time.Second), StartAt: timestamppb.New(first), EndAt: timestamppb.New(first.Add((fires - 1) * time.Second)),
		Missed: v1.ScheduleSpec_MISSED_ALL, Task: &v1.TaskSpec{Kind: "tick", Key: name, MaxAttempts: 1000},
	}
	var put *v1.PutScheduleResponse
	err := t.eventually(waitLimit, func() error {
		return t.ask(t.ctx, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			put, err = v1.NewScheduleServiceClient(conn).PutSchedule(ctx, &v1.PutScheduleRequest{Queue: t.joined.name, Name: name, Spec: spec})
			return err
		})
	})
	if err != nil {
		t.fault("schedule %s: %v", name, err)
		return
	}
	for i := range time.Duration(fires) {
		// A schedule owes nothing for the time before it was stored.
		if at := first.Add(i * time.Second); at.After(put.GetSchedule().GetCreatedAt().AsTime()) {
			t.fires = append(t.fires, history.Fire{Schedule: name, At: at.UnixNano()})
		}
	}
}

// killOne kills a node, starts it again, and waits until tasks flow through all queues.
func (t *constrainedRun) killOne() {
	n := t.masterOr(0.5)
	t.say("kill %s", n.name)
	n.kill()
	recorded.Pause(t.ctx, time.Duration(t.rnd.IntN(1500))*time.Millisecond)
	t.start(n)
	t.flow()
	if err := t.eventually(waitLimit, t.recordSuperseded); err != nil {
		t.fault("looking for superseded tasks: %v", err)
	}
}

// tracksSuperseded reports whether the history of a queue gets a record of each superseded task.
func (t *constrainedRun) tracksSuperseded(q *constrainedQueue) bool {
	return t.versions != nil && (q == t.versions || q == t.unique)
}

func (t *constrainedRun) recordSuperseded() error {
	for _, q := range t.queues {
		if !t.tracksSuperseded(q) {
			continue
		}
		if err := t.asker(q).RecordSuperseded(t.ctx); err != nil {
			return err
		}
	}
	return nil
}

// flow waits until every queue has delivered some more tasks.
func (t *constrainedRun) flow() {
	before := map[*constrainedQueue]int64{}
	for _, q := range t.queues {
		before[q] = q.ended.Load()
	}
	err := t.eventually(waitLimit, func() error {
		for _, q := range t.queues {
			if q.ended.Load() < before[q]+leastPerKill {
				return fmt.Errorf("queue %s is stuck", q.name)
			}
		}
		return nil
	})
	if err != nil {
		t.fault("%v", err)
	}
}

func (t *constrainedRun) startClients() {
	t.adding.Store(true)
	t.working.Store(true)
	for i := range 4 {
		connect := func(q *constrainedQueue, role string) *client {
			// An add with dependencies takes several writes in a row, for which callTime is too short on a busy machine.
			return newClient(t.fork(), q.recorder, t.nodes, q.name, fmt.Sprint(role, " ", i), waitLimit/2)
		}
		for _, q := range t.queues {
			c := connect(q, "worker")
			for _, n := range c.nodes {
				n.TasksPerKey = i
			}
			t.workers.Go(func() { t.work(q, c) })
		}
		ordered, unique := connect(t.ordered, "producer"), connect(t.unique, "producer")
		limited, joined := connect(t.limited, "producer"), connect(t.joined, "producer")
		t.produce(t.ordered, 4, func() { t.add(ordered, t.keyed(ordered.rnd, 4)...) })
		// Merging keeps this queue short, so its tasks are not counted.
		t.produce(t.unique, 0, func() { t.add(unique, t.uniqueTask(unique.rnd), t.uniqueTask(unique.rnd), t.uniqueTask(unique.rnd)) })
		// Adds without dependencies are faster, and keep the queue at its limits.
		filler := connect(t.limited, "filler")
		t.produce(t.limited, 3, func() { t.add(filler, t.handled(t.keyed(filler.rnd, 3))...) })
		t.produce(t.limited, 4, func() { t.fanOut(limited, joined) })
		if t.versions != nil {
			versions, followers := connect(t.versions, "producer"), connect(t.followers, "producer")
			t.produce(t.versions, 0, func() { t.addVersions(versions, followers) })
		}
	}
}

// produce keeps calling add, which adds n tasks to q.
func (t *constrainedRun) produce(q *constrainedQueue, n int64, add func()) {
	rnd := t.fork()
	t.producers.Go(func() {
		for t.adding.Load() && recorded.Pause(t.ctx, time.Duration(rnd.IntN(1500))*time.Millisecond) {
			if q.added.Load()-q.ended.Load() < mostWaiting {
				q.added.Add(n)
				add()
			}
		}
	})
}

// add never gives up, because other tasks are going to wait for these.
func (t *constrainedRun) add(c *client, tasks ...*v1.TaskSpec) {
	for len(tasks) > 0 && t.ctx.Err() == nil {
		tasks = c.add(t.ctx, tasks...)
	}
}

// someName returns one of n names, of which one is replaced now and then. So some keys are busy while the
// partitions change, and others start afterwards.
func (t *constrainedRun) someName(rnd *rand.Rand, n int) string {
	return fmt.Sprint(int(t.ordered.added.Load()/tasksPerName) + rnd.IntN(n))
}

// keyed makes n tasks with one key, some of them delayed.
func (t *constrainedRun) keyed(rnd *rand.Rand, n int) (tasks []*v1.TaskSpec) {
	key := t.someName(rnd, 10)
	for range n {
		task := t.load.newTask(rnd)
		task.Key, task.Priority = key, rnd.Int32N(6)
		tasks = append(tasks, task)
	}
	return tasks
}

func (t *constrainedRun) uniqueTask(rnd *rand.Rand) *v1.TaskSpec {
	modes := []*v1.Unique{
		{Value: "first"},
		{Value: "window", Window: durationpb.New(4 * time.Second)},
		{Value: "replace", Mode: v1.Unique_MODE_REPLACE},
		{Value: "debounce", Mode: v1.Unique_MODE_DEBOUNCE, Debounce: durationpb.New(time.Second)},
		{Value: "again", Mode: v1.Unique_MODE_RUN_AGAIN},
	}
	task := t.load.newTask(rnd)
	task.Unique = modes[rnd.IntN(len(modes))]
	// The home of a task follows from its key if it has one, and otherwise from its value.
	if name := t.someName(rnd, 4); rnd.IntN(2) == 0 {
		task.Key = name
	} else {
		task.Unique.Value += name
	}
	return task
}

// addVersions adds tasks with one unique value to a group, and a dependent of one of them. That comes before or after the
// next version, which may have superseded its parent by then.
func (t *constrainedRun) addVersions(versions, followers *client) {
	const n = 4
	rnd := versions.rnd
	key := t.someName(rnd, 4)
	followerAt := rnd.IntN(n)
	var added []*v1.TaskRef
	for i := range n {
		task := t.load.newTask(rnd)
		task.Key = key
		task.Unique = &v1.Unique{Value: "again", Mode: v1.Unique_MODE_RUN_AGAIN}
		t.add(versions, task)
		added = append(added, &v1.TaskRef{Queue: t.versions.name, Id: task.Id, Key: key})
		if i == followerAt {
			follower := t.load.newTask(rnd)
			follower.After = []*v1.TaskRef{added[rnd.IntN(len(added))]}
			t.add(followers, follower)
		}
	}
}

// fanOut adds some tasks to one queue, and to another a task that waits for them, by name or as a batch.
func (t *constrainedRun) fanOut(limited, joined *client) {
	rnd := limited.rnd
	parts := t.handled(append(t.keyed(rnd, 3), t.load.newTask(rnd)))
	last := t.keyed(rnd, 1)[0]
	last.IgnoreFailedDependencies = rnd.IntN(2) == 0
	ref := func(q *constrainedQueue, task *v1.TaskSpec) *v1.TaskRef {
		return &v1.TaskRef{Queue: q.name, Id: task.Id, Key: []string{"", task.Key}[rnd.IntN(2)]}
	}
	batch := rnd.IntN(2) == 0
	for _, part := range parts {
		if batch {
			last.BatchSize++
			part.Batch = ref(t.joined, last)
		} else {
			last.After = append(last.After, ref(t.limited, part))
		}
	}
	f := &family{parts: parts, last: last, began: t.recorder.Now()}
	t.addFamily(f, limited, joined)
	t.mu.Lock()
	defer t.mu.Unlock()
	f.done, t.families = t.recorder.Now(), append(t.families, f)
}

func (t *constrainedRun) addFamily(f *family, limited, joined *client) {
	if f.last.GetBatchSize() > 0 {
		t.add(joined, f.last)
		t.add(limited, f.parts...)
	} else {
		t.add(limited, f.parts...)
		t.add(joined, f.last)
	}
}

func (t *constrainedRun) work(q *constrainedQueue, c *client) {
	for t.working.Load() && t.ctx.Err() == nil {
		tasks := c.poll(t.ctx, 6, time.Second)
		for t.holding.Load() && recorded.Pause(t.ctx, 5*time.Millisecond) {
		}
		// Only leases that last for a while can be seen to overlap.
		recorded.Pause(t.ctx, time.Duration(20+c.rnd.IntN(100))*time.Millisecond)
		work := recorded.Work{Complete: tasks}
		if t.adding.Load() {
			work = recorded.Plan(c.rnd, tasks)
		}
		if q == t.limited && c.rnd.IntN(5) == 0 {
			work = recorded.Work{Dead: tasks} // for enough dead letters
		}
		if q == t.versions && t.adding.Load() && c.rnd.IntN(3) == 0 {
			work = recorded.Work{Release: tasks} // for enough superseded tasks
		}
		c.complete(t.ctx, append(work.Complete, work.Extend...)...)
		c.fail(t.ctx, work.Fail, false)
		c.fail(t.ctx, work.Dead, true)
		_, _ = c.node().Release(t.ctx, work.Release) // errors are in the history
		q.ended.Add(int64(len(work.Complete) + len(work.Extend) + len(work.Dead)))
	}
}

func (t *constrainedRun) asker(q *constrainedQueue) *recorded.Client {
	return recorded.New(t.nodes[0].conn, q.recorder, q.name, "asker")
}

// empty returns an error while a queue has tasks that are not dead.
func (t *constrainedRun) empty() error {
	for _, q := range t.queues {
		n, err := t.asker(q).Counts(t.ctx)
		if err != nil || n.GetReady()+n.GetDelayed()+n.GetRetrying()+n.GetLeased()+n.GetHeld() > 0 {
			return fmt.Errorf("queue %s counts %v, error %v", q.name, n, err)
		}
	}
	return nil
}

// cancelDeadDependents lets their dead parents go to the dead-letter queue, which they stay out of while a task waits for them.
func (t *constrainedRun) cancelDeadDependents() error {
	asker := t.asker(t.joined)
	if _, err := asker.RecordDead(t.ctx); err != nil {
		return err
	}
	for _, r := range t.joined.recorder.Records() {
		if r.Op == history.Left && r.Dead {
			if err := asker.Cancel(t.ctx, r.Task); err != nil {
				return err
			}
		}
	}
	return nil
}

// arrived returns an error while a task is missing.
func (t *constrainedRun) arrived() error {
	if err := t.recordSuperseded(); err != nil {
		return err
	}
	for _, q := range t.queues {
		// The dead tasks of limited must not stay there.
		if q != t.limited {
			if _, err := t.asker(q).RecordDead(t.ctx); err != nil {
				return err
			}
		}
		report, _ := t.check(q)
		if missing := (&result{report: report}).count(lost...); missing > 0 {
			return fmt.Errorf("queue %s lacks %d tasks", q.name, missing)
		}
	}
	return nil
}

func (t *constrainedRun) check(q *constrainedQueue) (history.Report, []history.Record) {
	rules, records := t.rules(), q.recorder.Records()
	rules.Concurrency, rules.KeyConcurrency = int(q.config.GetConcurrency()), int(q.config.GetKeyConcurrency())
	rules.Ordered, rules.SkipDead = q.config.Ordered, q.config.SkipDead
	rules.AllSuperseded = t.tracksSuperseded(q)
	switch q {
	case t.followers:
		rules.Others = t.versions.recorder.Records()
		rules.OthersOrdered = true
	case t.limited:
		records, _ = history.DeadLetters(records, t.letters.recorder.Records())
	case t.letters:
		_, records = history.DeadLetters(t.limited.recorder.Records(), records)
	case t.joined:
		rules.Others, rules.Fires = t.limited.recorder.Records(), t.fires
	}
	return history.Check(records, rules), records
}

func (t *constrainedRun) judge() {
	for _, q := range t.queues {
		// One slow answer must not make the dead tasks look lost.
		err := t.eventually(waitLimit, func() error {
			_, err := t.asker(q).RecordDead(t.ctx)
			return err
		})
		if err != nil {
			t.fault("listing the dead tasks of %s: %v", q.name, err)
		}
		report, records := t.check(q)
		t.say("%s: %d times at a limit, %d merged, %d superseded, %d deliveries of dependents; %v",
			q.name, report.AtLimit, report.Merged, report.Superseded, report.Dependent, report)
		unused := (q == t.limited && report.AtLimit == 0) || (q == t.unique && report.Merged == 0) || (q == t.versions && report.Superseded == 0)
		if (unused && !t.lenient) || (q == t.joined && report.Dependent == 0) {
			t.fault("queue %s has not used its feature, so the run proves little", q.name)
		}
		t.violated(report.Violations)
		if err := writeHistory(filepath.Join(t.dir, q.name+".jsonl"), records); err != nil {
			t.say("%v", err)
		}
	}
}
