package explain_test

import (
	"context"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var (
	sceneSeed       = flag.Uint64("scene-seed", 1, "the seed of the first scene of TestExplain_againstTheTruth")
	scenePartitions = flag.Int("scene-partitions", 0, "give all of its scenes priorities, and from 2 to this many partitions")
)

// Each scene is a queue of a real engine, with workers and producers in virtual time. A task that waits is explained, and
// then watched until it starts. After that the scene is played again, once without the first reason that was named and
// once without all of them.
func TestExplain_againstTheTruth(t *testing.T) {
	tier.Declare(t, tier.CI)
	// Where polls go is left to chance, so a few scenes differ from run to run. The short form leaves room for that.
	scenes, percent := 20, 70
	if tier.Long() {
		scenes, percent = 200, 90
	}
	matchingtest.InBubble(t, func(t *testing.T) {
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Partitions: 1})
		first, withoutOne, withoutAll := make([]*play, scenes), make([]*play, scenes), make([]*play, scenes)
		var all sync.WaitGroup
		for i := range first {
			first[i] = newPlay(f, *sceneSeed+uint64(i), "first")
			all.Go(func() { first[i].run(nil, nil) })
		}
		all.Wait()
		for i, p := range first {
			withoutOne[i], withoutAll[i] = newPlay(f, p.seed, "one"), newPlay(f, p.seed, "all")
			all.Go(func() { withoutOne[i].runWithout(p, 1) })
			all.Go(func() { withoutAll[i].runWithout(p, len(p.said.GetReasons())) })
		}
		all.Wait()

		var accurate, never, halved, started int
		var errors []float64
		causes := map[string]int{}
		for _, p := range first {
			predicted := p.predicted()
			off := math.Abs(predicted-p.waited) / p.waited
			if math.IsInf(p.waited, 1) || math.IsInf(predicted, 1) {
				if off = 1; predicted == p.waited {
					off, never = 0, never+1
				}
			} else {
				errors = append(errors, off)
			}
			if causes[p.cause()]++; off <= 0.25 {
				accurate++
			} else {
				t.Logf("predicted %.1f s, really %.1f s: %v", predicted, p.waited, p)
			}
		}
		for i, p := range first {
			// Even a task that nothing holds any more has to wait for a worker to finish what it is doing.
			moment := p.runTime.Seconds() + 1
			if w := withoutOne[i].waited; w <= p.waited/2+moment && !math.IsInf(w, 1) {
				halved++
			} else {
				t.Logf("%.1f s, and %.1f s without the first reason: %v", p.waited, w, p)
			}
			if w := withoutAll[i].waited; w <= 2*moment || len(p.said.GetReasons()) == 1 && math.IsInf(p.waited, 1) && !math.IsInf(w, 1) {
				started++
			} else {
				t.Logf("%.1f s, and %.1f s without all reasons: %v", p.waited, w, p)
			}
		}
		slices.Sort(errors)
		t.Logf("within 25 %%: %d of %d, of which %d never start; median error of the others %.1f %%", accurate, scenes, never, 100*errors[len(errors)/2])
		t.Logf("of %d: without the first reason %d wait at most half as long, without all %d start", scenes, halved, started)
		t.Log("first reasons:", causes)
		assert.GreaterOrEqual(t, accurate, scenes*percent/100)
		assert.GreaterOrEqual(t, halved, scenes*percent/100)
		assert.GreaterOrEqual(t, started, scenes*percent/100)
		assert.GreaterOrEqual(t, len(causes), scenes/20, "the scenes are not varied")
	})
}

// scene is what a seed decides.
type scene struct {
	seed            uint64
	config          *v1.QueueConfig
	workers, places int // places is for each worker
	runTime         time.Duration
	spread          float64 // run times differ from runTime by up to this share
	tasks           int
	priorities      []int32
	tenants, keys   int
	arrivals        float64 // per second
	// twist is what happens on top of that.
	twist string
}

func newScene(seed uint64) scene {
	r := rand.New(rand.NewPCG(seed, 1))
	s := scene{seed: seed, config: &v1.QueueConfig{LeaseTime: durationpb.New(time.Hour)}, workers: 1 + r.IntN(4), places: 1 + r.IntN(3),
		runTime: time.Duration(1000+r.IntN(3000)) * time.Millisecond, spread: []float64{0, 0.3, 0.8}[r.IntN(3)], priorities: []int32{3}}
	places := s.workers * s.places
	s.tasks = 30 + places*(5+r.IntN(8))
	capacity := float64(places) / s.runTime.Seconds()
	one := func(in int) bool { return r.IntN(in) == 0 }
	if one(4) {
		s.config.Partitions = int32(2 + r.IntN(2))
	}
	if one(2) {
		s.priorities = []int32{1, 3, 3, 5}
	}
	if one(2) {
		s.tenants = 2 + r.IntN(4)
		s.config.FairnessKeys = []*v1.FairnessKey{{Key: "tenant-0", Weight: float64(1 + r.IntN(3))}}
		if one(3) {
			s.config.KeyRateLimit = new(capacity * (0.05 + 0.2*r.Float64()))
		}
	}
	if one(4) {
		s.config.RateLimit = new(capacity * (0.15 + r.Float64()))
	}
	if one(5) {
		s.config.Concurrency = new(int32(1 + r.IntN(places)))
	}
	if one(3) {
		s.keys = 2 + r.IntN(6)
		if s.config.Ordered = one(2); !s.config.Ordered {
			s.config.KeyConcurrency = new(int32(1 + r.IntN(2)))
		}
	}
	if one(4) {
		s.arrivals = min(capacity*0.3, 1)
	}
	s.twist = []string{"", "", "", "", "", "", "", "", "", "", "", "delayed", "delayed", "dependent", "paused", "no worker", "no handler"}[r.IntN(17)]
	if *scenePartitions > 1 {
		s.config.Partitions, s.priorities = int32(2+r.IntN(*scenePartitions-1)), []int32{1, 3, 3, 5}
	}
	return s
}

// play is one run of a scene.
type play struct {
	scene
	f     *matchingtest.Fixture
	queue string
	ctx   context.Context
	crew  sync.WaitGroup

	specs []*v1.TaskSpec
	task  int // the index of the one that is explained
	said  *v1.ExplainTaskResponse
	// waited is in seconds from the explanation on, and infinite if the task did not start.
	waited float64

	mu      sync.Mutex
	started map[string]time.Time
	quiet   bool // nothing arrives any more
}

func newPlay(f *matchingtest.Fixture, seed uint64, name string) *play {
	return &play{scene: newScene(seed), f: f, queue: fmt.Sprint(name, "-", seed), started: map[string]time.Time{}}
}

func (p *play) String() string {
	var texts []string
	for _, r := range p.said.GetReasons() {
		texts = append(texts, r.GetText())
	}
	return fmt.Sprintf("%+v with %v: %s", p.scene, p.config, strings.Join(texts, "; "))
}

func (p *play) cause() string {
	if len(p.said.GetReasons()) == 0 {
		return "none"
	}
	return strings.TrimPrefix(p.said.GetReasons()[0].GetCause().String(), "WAIT_CAUSE_")
}

func (p *play) predicted() float64 {
	if p.said.GetStart().GetWait() == nil {
		return math.Inf(1)
	}
	return p.said.GetStart().GetWait().AsDuration().Seconds()
}

// runWithout plays the scene without the first n reasons that an earlier play has named.
func (p *play) runWithout(earlier *play, n int) {
	p.run(earlier, func(id string) {
		for _, reason := range earlier.said.GetReasons()[:min(n, len(earlier.said.GetReasons()))] {
			p.remove(reason.GetCause(), id)
		}
	})
}

// run plays the scene. With an earlier play, it follows the same task, and makes a change in the place of the explanation.
func (p *play) run(earlier *play, change func(id string)) {
	var stop context.CancelFunc
	p.ctx, stop = context.WithCancel(p.f.Ctx)
	defer p.crew.Wait()
	defer stop()
	r := rand.New(rand.NewPCG(p.seed, 2))
	_, err := p.f.CreateQueue(p.ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: p.queue, Config: proto.CloneOf(p.config)})
	assert.NoError(p.f, err)
	if p.twist != "no worker" {
		p.hire(p.workers, "k")
	}
	if p.arrivals > 0 {
		p.crew.Go(p.produce)
		time.Sleep(75 * time.Second) // until the flow counts as steady
	} else if p.twist != "no worker" {
		// The queue has done some work before, as most have.
		for range 30 {
			p.add(p.newTask(r))
		}
		time.Sleep(30 * p.runTime)
	}
	for range p.tasks {
		p.specs = append(p.specs, p.newTask(r))
	}
	p.add(p.specs...)
	time.Sleep(time.Duration((2 + r.Float64()) * float64(p.runTime)))

	// The task is one of those that still wait, or for some twists a new one.
	var waiting []int
	for i, s := range p.specs {
		if _, ok := p.startOf(s.Id); !ok {
			waiting = append(waiting, i)
		}
	}
	special, pick := p.newTask(r), r.Float64()
	if len(waiting) > 0 {
		p.task = waiting[int(pick*float64(len(waiting)))]
	}
	if earlier != nil {
		p.task = earlier.task
	}
	id := p.specs[p.task].Id
	switch p.twist {
	case "delayed":
		special.Delay = durationpb.New(time.Duration(20+r.IntN(200)) * time.Second)
	case "dependent":
		special.After, special.IgnoreFailedDependencies = []*v1.TaskRef{{Id: id}}, true
	case "no handler":
		special.Kind = "other"
	case "paused":
		_, err = p.f.PauseQueue(p.ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: p.queue})
		assert.NoError(p.f, err)
	}
	if special.Delay != nil || special.After != nil || special.Kind != "k" {
		p.add(special)
		id, p.specs = special.Id, append(p.specs, special)
	}

	began, patience := time.Now(), 5*time.Minute
	if earlier == nil {
		p.said, err = p.f.ExplainTask(p.ctx, &v1.ExplainTaskRequest{Namespace: "default", Queue: p.queue, Id: id})
		assert.NoError(p.f, err)
		patience = max(patience, 2*p.said.GetStart().GetWait().AsDuration())
	} else {
		change(id)
	}
	for p.waited = math.Inf(1); time.Since(began) < patience; time.Sleep(time.Second) {
		if at, ok := p.startOf(id); ok {
			p.waited = max(at.Sub(began).Seconds(), 1e-3)
			return
		}
	}
}

func (p *play) newTask(r *rand.Rand) *v1.TaskSpec {
	// The run time is the payload, so that a task takes as long in each play.
	s := matchingtest.Spec(time.Duration(float64(p.runTime) * (1 + p.spread*(2*r.Float64()-1))).String())
	s.Priority = p.priorities[r.IntN(len(p.priorities))]
	if p.tenants > 0 {
		// Earlier tenants have more tasks.
		s.FairnessKey = fmt.Sprint("tenant-", min(r.IntN(p.tenants), r.IntN(p.tenants)))
	}
	if p.keys > 0 {
		s.Key = fmt.Sprint("key-", r.IntN(p.keys))
	}
	// The ID chooses the partition.
	s.Id = fmt.Sprintf("%s%012x", s.Id[:24], r.Uint64()>>16)
	return s
}

func (p *play) add(tasks ...*v1.TaskSpec) {
	resp, err := p.f.AddTasks(p.f.Ctx, &v1.AddTasksRequest{Namespace: "default", Queue: p.queue, Tasks: tasks})
	assert.NoError(p.f, err)
	for _, r := range resp.GetResults() {
		assert.Nil(p.f, r.GetError())
	}
}

func (p *play) produce() {
	r := rand.New(rand.NewPCG(p.seed, 3))
	for p.sleep(time.Duration((0.5 + r.Float64()) / p.arrivals * float64(time.Second))) {
		p.mu.Lock()
		quiet := p.quiet
		p.mu.Unlock()
		if quiet {
			return
		}
		p.add(p.newTask(r))
	}
}

func (p *play) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-p.ctx.Done():
		return false
	}
}

func (p *play) startOf(id string) (at time.Time, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, ok = p.started[id]
	return at, ok
}

// hire starts workers that have handlers for some kinds. Tasks of other kinds fail, and do not count as started.
func (p *play) hire(n int, kinds ...string) {
	for i := range n * p.places {
		identity := fmt.Sprint(kinds, n, i/p.places)
		p.crew.Go(func() {
			for p.ctx.Err() == nil {
				resp, _ := p.f.PollTasks(p.ctx, &v1.PollTasksRequest{
					Namespace: "default", Queue: p.queue, Identity: identity, Kinds: kinds, MaxTasks: 1, Wait: durationpb.New(time.Minute),
				})
				for _, task := range resp.GetTasks() {
					p.work(task, slices.Contains(kinds, task.GetKind()))
				}
			}
		})
	}
}

// work runs a task. Its result does not matter, since a removal may have cancelled it.
func (p *play) work(task *v1.LeasedTask, known bool) {
	if !known {
		_, _ = p.f.FailTasks(p.ctx, &v1.FailTasksRequest{Namespace: "default", Queue: p.queue, Failures: []*v1.FailTasksRequest_Failure{{LeaseToken: task.GetLeaseToken()}}})
		return
	}
	p.mu.Lock()
	p.started[task.GetId()] = time.Now()
	p.mu.Unlock()
	if d, _ := time.ParseDuration(string(task.GetPayload())); p.sleep(d) {
		_, _ = p.f.CompleteTasks(p.ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: p.queue, LeaseTokens: [][]byte{task.GetLeaseToken()}})
	}
}

// remove takes away one thing that holds a task.
func (p *play) remove(cause v1.WaitCause, id string) {
	mine := p.specs[slices.IndexFunc(p.specs, func(s *v1.TaskSpec) bool { return s.Id == id })]
	cancel := func(which func(*v1.Task) bool) {
		list, err := p.f.ListTasks(p.ctx, &v1.ListTasksRequest{Namespace: "default", Queue: p.queue, PageSize: 1000, ScanLimit: 1000})
		assert.NoError(p.f, err)
		for _, t := range list.GetTasks() {
			if t.Id != id && which(t) {
				_, _ = p.f.CancelTask(p.ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: p.queue, Id: t.Id, Key: t.Key}) // it may have ended
			}
		}
	}
	ofKey := func(t *v1.Task) bool { return t.Key != "" && t.Key == mine.Key }
	parent := func(t *v1.Task) bool { return len(mine.After) > 0 && t.Id == mine.After[0].Id }
	var err error
	switch cause {
	case v1.WaitCause_WAIT_CAUSE_TIME:
		_, err = p.f.RescheduleTask(p.ctx, &v1.RescheduleTaskRequest{Namespace: "default", Queue: p.queue, Id: id, RunAt: timestamppb.Now()})
	case v1.WaitCause_WAIT_CAUSE_PAUSED:
		_, err = p.f.ResumeQueue(p.ctx, &v1.ResumeQueueRequest{Namespace: "default", Queue: p.queue})
	case v1.WaitCause_WAIT_CAUSE_RATE_LIMIT:
		p.config.RateLimit = nil
	case v1.WaitCause_WAIT_CAUSE_FAIRNESS_RATE_LIMIT:
		p.config.FairnessKeys = append(slices.DeleteFunc(p.config.FairnessKeys, func(k *v1.FairnessKey) bool { return k.Key == mine.FairnessKey }),
			&v1.FairnessKey{Key: mine.FairnessKey, RateLimit: new(1e6)})
	case v1.WaitCause_WAIT_CAUSE_CONCURRENCY:
		p.config.Concurrency = nil
	case v1.WaitCause_WAIT_CAUSE_KEY_CONCURRENCY:
		p.config.KeyOverrides = []*v1.KeyOverride{{Key: mine.Key, Concurrency: new(int32(1000))}}
	case v1.WaitCause_WAIT_CAUSE_GROUP:
		cancel(ofKey)
	case v1.WaitCause_WAIT_CAUSE_DEPENDENCY:
		cancel(parent)
	case v1.WaitCause_WAIT_CAUSE_BACKLOG:
		p.mu.Lock()
		p.quiet = true
		p.mu.Unlock()
		cancel(func(t *v1.Task) bool { return !ofKey(t) && !parent(t) })
	case v1.WaitCause_WAIT_CAUSE_WORKERS_BUSY:
		p.hire(p.tasks/p.places, "k")
	case v1.WaitCause_WAIT_CAUSE_NO_WORKER, v1.WaitCause_WAIT_CAUSE_NO_WORKER_OF_KIND:
		p.hire(3*p.workers, "k", "other")
	default:
		p.f.Errorf("no scene has %v", cause)
	}
	assert.NoError(p.f, err)
	_, err = p.f.UpdateQueue(p.ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: p.queue, Config: proto.CloneOf(p.config)})
	assert.NoError(p.f, err)
}
