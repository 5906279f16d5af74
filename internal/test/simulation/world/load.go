package world

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

const (
	// leaseTime outlasts a failover, but not a long fault.
	leaseTime = 10 * time.Second
	// attempts keeps faults from killing tasks.
	attempts = 1000
)

// load is the clients whose histories are judged.
type load struct {
	w *world
	// client calls all nodes and records nothing. nodes is the transport of the clients that do.
	client *switchyard.Client
	nodes  *transport.Nodes

	plain    *queue
	queues   []*queue
	runs     *runs     // nil without steps
	backlog  *backlog  // nil without heavy writes
	provider *provider // nil without a limit

	adding    bool
	producers sync.WaitGroup
	working   context.Context
	stop      context.CancelFunc
	workers   sync.WaitGroup
}

// A queue has its own history.
type queue struct {
	name     string
	config   *v1.QueueConfig
	recorder *history.Recorder
	// client records each try of the SDK.
	client *switchyard.Client
	// parents has the tasks that this queue's wait for.
	parents *queue
	fires   []history.Fire
}

func startLoad(w *world) *load {
	l := &load{w: w, adding: true, client: w.dial("application", w.clients, w.nodes)}
	l.working, l.stop = context.WithCancel(context.Background())
	resolver, target := transport.ResolverOf(l.client.Conn().Target())
	var err error
	l.nodes, err = transport.NewNodes(transport.NodesOptions{
		Resolver: resolver, Target: target, Dial: transport.WithDialer(w.clients.Dial).To, GRPC: l.client.Conn(),
		Link: link.ClientOptions{Codec: encoding.GetCodecV2("proto"), MaxMessage: switchyard.DefaultMaxMessageSize},
	})
	w.must(err)

	l.startPlain()
	features := w.Plan.Load
	if features.Keys {
		l.startKeys()
	}
	if features.Unique {
		l.startUnique()
	}
	if features.Dependencies {
		l.startDependencies()
	}
	if features.Schedules {
		l.startSchedules()
	}
	if features.Heavy {
		l.backlog = startBacklog(l)
	}
	if features.Steps {
		l.runs = startRuns(l)
	}
	if features.Steps && !w.Plan.Cluster.Upgrade { // Addresses need the newest level from the start.
		startChats(l)
	}
	if features.Limit {
		l.provider = startProvider(l)
	}
	return l
}

func (l *load) create(name string, config *v1.QueueConfig) {
	config.Partitions = int32(l.w.Plan.Load.Partitions)
	config.LeaseTime = durationpb.New(leaseTime)
	config.MaxAttempts = attempts
	config.Retry = &v1.RetryPolicy{NoBackoff: true}
	l.createAsIs(name, config)
}

func (l *load) createAsIs(name string, config *v1.QueueConfig) {
	l.w.await("queue "+name+" cannot be created", func(ctx context.Context) error {
		_, err := l.w.operator.queues().CreateQueue(ctx, &v1.CreateQueueRequest{Queue: name, Config: config})
		if status.Code(err) == codes.AlreadyExists {
			return nil
		}
		return err
	})
}

// newQueue creates a queue, and starts a worker of the SDK for it.
func (l *load) newQueue(name string, config *v1.QueueConfig) *queue {
	l.create(name, config)
	q := &queue{name: name, config: config, recorder: history.NewRecorder()}
	tap := &recorded.Tap{ClientConnInterface: &recorded.Hinted{Nodes: l.nodes}, Recorder: q.recorder}
	q.client = l.w.dial(name, l.w.clients, l.w.nodes, switchyard.WithDirect(tap))
	l.queues = append(l.queues, q)
	l.work(q.client, name, switchyard.HandlerFunc(handle))
	return q
}

func (l *load) queueNames() (names []string) {
	for _, q := range l.queues {
		names = append(names, q.name)
	}
	if l.runs != nil {
		names = append(names, runsQueue)
	}
	return names
}

var errOnPurpose = errors.New("on purpose")

func handle(ctx context.Context, _ *switchyard.Job) error {
	// Only leases that last for a while can be seen to overlap.
	recorded.Pause(ctx, between(5*time.Millisecond, 300*time.Millisecond))
	if rand.IntN(20) == 0 {
		return switchyard.RetryAfter(100*time.Millisecond, errOnPurpose)
	}
	return nil
}

func (l *load) work(client *switchyard.Client, queue string, handler switchyard.Handler) {
	worker := switchyard.NewWorker(client, queue, handler, switchyard.WorkerOptions{Concurrency: 32, LeaseTime: leaseTime})
	l.workers.Go(func() {
		if err := worker.Run(l.working); err != nil {
			l.w.fail(verdict.Liveness, "the worker of queue %s has ended: %v", queue, err)
		}
	})
}

// produce calls add about every two seconds, until the faults are over.
func (l *load) produce(add func()) {
	l.producers.Go(func() {
		for l.adding {
			add()
			time.Sleep(rand.N(4 * time.Second))
		}
	})
}

// add never gives up, because other tasks may be going to wait for these.
func (l *load) add(q *queue, tasks ...switchyard.Task) (added []switchyard.AddResult) {
	for i := range tasks {
		tasks[i].ID = switchyard.NewID()
		tasks[i].Kind = "work"
		tasks[i].Payload = append(tasks[i].Payload, tasks[i].ID...)
	}
	err := repeat(patience, func(ctx context.Context) (err error) {
		added, err = q.client.AddMany(ctx, q.name, tasks)
		return err
	})
	if err != nil {
		l.w.fail(verdict.Unsettled, "an add to queue %s does not succeed: %v", q.name, err)
	}
	return added
}

// burst adds tasks one by one, at random moments within a time.
func (l *load) burst(tasks int, within time.Duration) {
	for range tasks {
		l.producers.Go(func() {
			time.Sleep(rand.N(within))
			l.add(l.plain, switchyard.Task{Payload: make([]byte, l.w.Plan.Load.Payload)})
		})
	}
}

// finish lets the workers empty the queues, and judges the histories.
func (l *load) finish() {
	l.producers.Wait()
	if l.provider != nil {
		l.provider.lift()
	}
	l.w.await("tasks are left", l.empty)
	if l.runs != nil {
		l.runs.judge()
	}
	if l.backlog != nil {
		l.backlog.judge()
	}
	if outage := l.w.Plan.Load.Outage; outage.Length > 0 {
		l.surviveOutage(outage)
	}
	l.stop()
	l.workers.Wait()
	for _, q := range l.queues {
		l.judge(q)
	}
}

// empty returns an error while a queue has tasks that are not dead, or may yet get some from a schedule.
func (l *load) empty(ctx context.Context) error {
	for _, q := range l.queues {
		// Asked after the counts, this could see a last run that they have missed.
		unfired := q.allFired()
		n, err := recorded.New(l.w.operator.any(), q.recorder, q.name, "judge").Counts(ctx)
		if err != nil || n.GetReady()+n.GetDelayed()+n.GetRetrying()+n.GetLeased()+n.GetHeld() > 0 {
			return fmt.Errorf("queue %s counts %v, error %v", q.name, n, err)
		}
		if unfired != nil {
			return unfired
		}
	}
	return nil
}

func (l *load) judge(q *queue) {
	l.w.await("the dead tasks cannot be listed", func(ctx context.Context) error {
		_, err := recorded.New(l.w.operator.any(), q.recorder, q.name, "judge").RecordDead(ctx)
		return err
	})
	rules := history.Options{
		ClockError: 2 * maxSkew, Repeats: true, Fires: q.fires,
		Concurrency: int(q.config.GetConcurrency()), KeyConcurrency: int(q.config.GetKeyConcurrency()), Ordered: q.config.Ordered,
	}
	if q.parents != nil {
		rules.Others = q.parents.recorder.Records()
	}
	records := q.recorder.Records()
	report := history.Check(records, rules)
	l.w.result.Tasks += report.Acknowledged
	l.w.say("queue %s: %v", q.name, report)
	if len(report.Violations) == 0 {
		return
	}
	first := report.Violations[0]
	for _, r := range records {
		if r.Task == first.Task {
			l.w.say("  %.3f to %.3f: %s, %s %s, lease %x", sinceStart(r.Start), sinceStart(r.End), r.Op, r.Outcome, r.Note, r.Token)
		}
	}
	l.w.fail(verdict.Safety, "queue %s: %v", q.name, first)
}

// sinceStart converts a time of a history to one of the timeline.
func sinceStart(unixNano int64) float64 {
	return (process.Now() - time.Since(time.Unix(0, unixNano))).Seconds()
}
