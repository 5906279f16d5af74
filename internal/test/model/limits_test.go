package model

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

const (
	limitPeriod   = 20 * time.Second
	limitRequests = 8
	limitTokens   = 1000
	limitRunning  = 3
	// limitLease outlasts a program's steps, but not its end, which waits for the tasks of polls that have got no answer.
	limitLease = 12 * time.Minute
)

var limitQueues = []string{"embed", "answer"}

// costly is the model of a task under a limit.
type costly struct {
	id, queue string
	tokens    float64
	attempts  int32
	token     []byte
	// request numbers its last delivery, which the tasks of a batch share.
	request int
	done    bool
}

// charge is a request as the provider sees it.
type charge struct {
	at     time.Time
	tokens float64
}

// shared is a program of two queues with one limit, on a cluster whose nodes are killed in the middle of writes.
type shared struct {
	trial
	tasks     map[string]*costly
	charges   []*charge
	heldUntil time.Time
}

func TestLimit_isNeverExceededAndHoldsNothingBack(t *testing.T) {
	programs := 4
	if testing.Short() {
		programs = 1
	}
	testLimit(t, inMemory, programs)
}

func TestLimit_isNeverExceededOnPostgreSQL(t *testing.T) { testLimit(t, onPostgres(t), 1) }

func testLimit(t *testing.T, open opener, programs int) {
	inBubble(t, func(t *testing.T) {
		for n := 0; n < cmp.Or(*programsFlag, programs) && !t.Failed(); n++ {
			seed := *seedFlag + uint64(n)
			c, err := newCluster(open, 3, time.Duration(5+seed%2*600)*time.Second)
			require.NoError(t, err)
			s := &shared{trial: trial{c: c, r: rand.New(rand.NewPCG(seed, 0)), begin: time.Now()}, tasks: map[string]*costly{}}
			if err := errors.Join(s.play(), c.close()); err != nil {
				t.Errorf("seed %d: %v\n%s", seed, err, strings.Join(s.log, "\n"))
			}
		}
	})
}

func (s *shared) play() (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = v.(fault)
		}
	}()
	per := durationpb.New(limitPeriod)
	send(&s.trial, (*node).PutLimit, &v1.PutLimitRequest{Name: "provider", Config: &v1.LimitConfig{
		Rates:       []*v1.LimitRate{{Name: "requests", Amount: limitRequests, Per: per}, {Name: "tokens", Amount: limitTokens, Per: per}},
		Concurrency: new(int32(limitRunning)),
	}})
	for _, queue := range limitQueues {
		config := &v1.QueueConfig{
			Partitions: 2, Limit: new("provider"), MaxAttempts: api.UnlimitedAttempts, Retry: &v1.RetryPolicy{NoBackoff: true},
			LeaseTime: durationpb.New(limitLease),
		}
		if config.Ordered = s.r.IntN(3) == 0; !config.Ordered && s.r.IntN(2) == 0 {
			config.KeyConcurrency = new(int32(1))
		}
		send(&s.trial, (*node).CreateQueue, &v1.CreateQueueRequest{Queue: queue, Config: config})
	}
	for range 100 {
		s.kills = s.c.fuse.kills.Load()
		s.anything(pick(s.r, limitQueues...))
	}
	s.c.fuse.writesLeft.Store(0)
	s.finish()
	return nil
}

func (s *shared) anything(queue string) {
	switch n := s.r.IntN(24); n {
	case 0:
		s.c.fuse.lastArrives.Store(s.r.IntN(2) == 0)
		s.c.fuse.writesLeft.Store(int64(1 + s.r.IntN(6)))
	case 1:
		synctest.Wait()
		s.c.move(false)
	case 2:
		_, err := ask(&s.trial, (*node).UpdateQueue, &v1.UpdateQueueRequest{Queue: queue, Config: &v1.QueueConfig{Partitions: int32(1 + s.r.IntN(4))},
			UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"partitions"}}})
		s.note("other partitions: %v", err)
	case 3:
		time.Sleep(time.Duration(s.r.IntN(8000)) * time.Millisecond)
	case 4:
		hold := time.Duration(1+s.r.IntN(10)) * time.Second
		until := time.Now().Add(hold)
		if _, err := ask(&s.trial, (*node).HoldQueue, &v1.HoldQueueRequest{Queue: queue, Duration: durationpb.New(hold), Limit: new(true)}); err == nil {
			s.heldUntil = slices.MaxFunc([]time.Time{until, s.heldUntil}, time.Time.Compare)
		}
		s.note("a hold of %v", hold)
	case 5:
		s.tryBadInput(queue)
	case 6, 7, 8, 9:
		s.add(queue)
	case 10, 11:
		s.callAgain()
	case 12, 13, 14, 15, 16:
		s.endOne(s.r.IntN(4) > 0)
	default:
		s.poll(queue, time.Duration(s.r.IntN(6000))*time.Millisecond)
	}
}

func (s *shared) spec(cost map[string]float64) *v1.TaskSpec {
	s.ids++
	return &v1.TaskSpec{
		Id: fmt.Sprintf("%s%012d", "00000000-0000-7000-8000-", s.ids), Kind: "work", Cost: cost,
		Priority: 1 + s.r.Int32N(3), FairnessKey: pick(s.r, "", "acme", "globex"), Key: pick(s.r, "", "", "a", "b"),
	}
}

func (s *shared) add(queue string) {
	request := &v1.AddTasksRequest{Queue: queue}
	for range 1 + s.r.IntN(3) {
		tokens := pick[float64](s.r, 0, 10, 10, 100, 400, limitTokens)
		spec := s.spec(map[string]float64{"tokens": tokens})
		s.tasks[spec.Id] = &costly{id: spec.Id, queue: queue, tokens: tokens}
		request.Tasks = append(request.Tasks, spec)
	}
	answer, err := ask(&s.trial, (*node).AddTasks, request)
	s.note("%v -> %v, %v", request, answer, err)
	s.require(err == nil && !slices.ContainsFunc(answer.Results, func(r *v1.AddTasksResponse_Result) bool { return r.Error != nil }), "an add is refused")
}

func (s *shared) tryBadInput(queue string) {
	cost := pick(s.r, map[string]float64{"tokens": limitTokens + 1}, map[string]float64{"images": 1})
	answer, err := ask(&s.trial, (*node).AddTasks, &v1.AddTasksRequest{Queue: queue, Tasks: []*v1.TaskSpec{s.spec(cost)}})
	s.require(err != nil || answer.Results[0].Error != nil, "a cost of %v is accepted", cost)
	_, err = ask(&s.trial, (*node).DeleteLimit, &v1.DeleteLimitRequest{Name: "provider"})
	s.require(reason.Of(err) == reason.LimitInUse, "deleting the limit: %v", err)
}

// leased returns the tasks that run, in a fixed order.
func (s *shared) leased() []*costly {
	all := slices.SortedFunc(maps.Values(s.tasks), func(a, b *costly) int { return cmp.Compare(a.id, b.id) })
	return slices.DeleteFunc(all, func(c *costly) bool { return c.token == nil })
}

// poll reports whether it has got a task. Half of the polls take batches.
func (s *shared) poll(queue string, wait time.Duration) bool {
	request := &v1.PollTasksRequest{Queue: queue, MaxTasks: 1 + s.r.Int32N(3), Wait: durationpb.New(wait)}
	if s.r.IntN(2) == 0 {
		request.Batches = map[string]int32{"work": 4}
	}
	tasks := send(&s.trial, (*node).PollTasks, request).GetTasks()
	s.require(len(tasks) == 0 || !time.Now().Before(s.heldUntil), "a delivery %v before the end of a hold", time.Until(s.heldUntil))
	for i, task := range tasks {
		c := s.tasks[task.Id]
		s.require(c != nil && !c.done && c.token == nil, "%s is delivered, but is %+v", task.Id, c)
		// A poll without an answer has used an attempt too.
		s.require(task.Attempt == c.attempts+1 || s.c.fuse.kills.Load() > 0, "%s has attempt %d after %d", c.id, task.Attempt, c.attempts)
		if i == 0 || task.Batch == nil || task.GetBatch() != tasks[i-1].GetBatch() {
			s.charges = append(s.charges, &charge{at: time.Now()})
		}
		s.charges[len(s.charges)-1].tokens += c.tokens
		c.attempts, c.token, c.request = task.Attempt, task.LeaseToken, len(s.charges)
	}
	s.requireWithin()
	return len(tasks) > 0
}

func (s *shared) requireWithin() {
	requests, tokens := 0, 0.0
	for _, c := range s.charges {
		if time.Since(c.at) < limitPeriod {
			requests++
			tokens += c.tokens
		}
	}
	running := map[int]bool{}
	for _, c := range s.leased() {
		running[c.request] = true
	}
	s.require(requests <= limitRequests && tokens <= limitTokens && len(running) <= limitRunning,
		"%d requests with %v tokens in one period, and %d are running", requests, tokens, len(running))
}

func (s *shared) callAgain() {
	if len(s.leased()) == 0 {
		return
	}
	c, tokens := pick(s.r, s.leased()...), pick[float64](s.r, 10, 300)
	answer, err := ask(&s.trial, (*node).TakeCost, &v1.TakeCostRequest{Queue: c.queue, LeaseToken: c.token, Cost: map[string]float64{"tokens": tokens}})
	s.note("%s takes %v tokens -> %v, %v", c.id, tokens, answer, err)
	if answer.GetTaken() {
		s.require(!time.Now().Before(s.heldUntil), "a cost is taken during a hold")
		s.charges = append(s.charges, &charge{time.Now(), tokens})
		s.requireWithin()
	} else {
		s.end(c, false)
	}
}

func (s *shared) endOne(complete bool) {
	if len(s.leased()) > 0 {
		s.end(pick(s.r, s.leased()...), complete)
	}
}

// end completes or fails all tasks of a request.
func (s *shared) end(of *costly, complete bool) {
	done, failed := &v1.CompleteTasksRequest{Queue: of.queue}, &v1.FailTasksRequest{Queue: of.queue}
	for _, c := range s.leased() {
		if c.request == of.request {
			done.LeaseTokens = append(done.LeaseTokens, c.token)
			failed.Failures = append(failed.Failures, &v1.FailTasksRequest_Failure{LeaseToken: c.token, Error: "500"})
			c.token, c.done = nil, complete
		}
	}
	if complete {
		send(&s.trial, (*node).CompleteTasks, done)
	} else {
		send(&s.trial, (*node).FailTasks, failed)
	}
}

// finish completes all tasks. The dearest one needs a whole period, so some poll must get a task within three.
func (s *shared) finish() {
	open := func() bool {
		return slices.ContainsFunc(slices.Collect(maps.Values(s.tasks)), func(c *costly) bool { return !c.done })
	}
	for len(s.leased()) > 0 {
		s.endOne(true)
	}
	if s.c.fuse.kills.Load() > 0 {
		time.Sleep(limitLease + time.Minute)
	}
	for open() {
		got := false
		for i := 0; i < 4 && !got; i++ {
			got = s.poll(limitQueues[i%2], 3*limitPeriod)
		}
		s.require(got, "tasks are left, but none is delivered")
		for len(s.leased()) > 0 {
			s.endOne(true)
		}
	}
	for _, queue := range limitQueues {
		s.requireSoundRows(queue)
	}
}
