package model

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/history"
)

// saga is the model of a task with steps. Step i of its script has the name i.
type saga struct {
	id, key string
	script  []v1.StepType
	// done has the outcomes that a worker has seen, and deadlines the times before which waits cannot time out.
	done      map[string]*v1.Step
	deadlines map[string]time.Time
	signals   map[string]time.Time // when each was acknowledged
	token     []byte
	journal   map[string][]*v1.Step // of its last poll
	ended     bool
}

// sagas is a program of such tasks, on a cluster whose nodes are killed in the middle of writes.
type sagas struct {
	trial
	all    []*saga
	events []history.RunEvent
}

var sagaQueues = []string{"runs", "parts"}

func TestRuns_keepTheirStepsSignalsAndChildren(t *testing.T) {
	programs := 25
	if testing.Short() {
		programs = 3
	}
	testRuns(t, inMemory, programs)
}

func TestRuns_keepTheirStepsSignalsAndChildrenOnPostgreSQL(t *testing.T) {
	testRuns(t, onPostgres(t), 2)
}

func testRuns(t *testing.T, open opener, programs int) {
	inBubble(t, func(t *testing.T) {
		for n := 0; n < cmp.Or(*programsFlag, programs) && !t.Failed(); n++ {
			seed := *seedFlag + uint64(n)
			c, err := newCluster(open, 3, time.Duration(5+seed%2*600)*time.Second)
			require.NoError(t, err)
			s := &sagas{trial: trial{c: c, r: rand.New(rand.NewPCG(seed, 0)), begin: time.Now()}}
			if err := errors.Join(s.play(), c.close()); err != nil {
				t.Errorf("seed %d: %v\n%s", seed, err, strings.Join(s.log, "\n"))
			}
		}
	})
}

func (s *sagas) play() (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = v.(fault)
		}
	}()
	for _, queue := range sagaQueues {
		config := &v1.QueueConfig{Partitions: 2, MaxAttempts: api.UnlimitedAttempts, Retry: &v1.RetryPolicy{NoBackoff: true}, LeaseTime: durationpb.New(10 * time.Second),
			KeepResult: durationpb.New(time.Second)}
		if config.Ordered = s.r.IntN(3) == 0; !config.Ordered {
			config.KeyConcurrency = proto.Int32(1)
		}
		send(&s.trial, (*node).CreateQueue, &v1.CreateQueueRequest{Queue: queue, Config: config})
	}
	for range 5 {
		s.add()
	}
	for range 120 {
		s.kills = s.c.fuse.kills.Load()
		s.anything(s.all[s.r.IntN(len(s.all))])
	}
	s.c.fuse.writesLeft.Store(0)
	s.finish()
	s.checkRows(false)
	// A partition that has left memory has to come back for this by itself.
	time.Sleep(12 * time.Minute)
	s.checkRows(true)
	return nil
}

func (s *sagas) anything(g *saga) {
	switch n := s.r.IntN(24); n {
	case 0:
		s.c.fuse.lastArrives.Store(s.r.IntN(2) == 0)
		s.c.fuse.writesLeft.Store(int64(1 + s.r.IntN(6)))
	case 1:
		synctest.Wait()
		s.c.move(false)
	case 2:
		_, err := ask(&s.trial, (*node).UpdateQueue, &v1.UpdateQueueRequest{Queue: sagaQueues[s.r.IntN(2)], Config: &v1.QueueConfig{Partitions: int32(1 + s.r.IntN(4))},
			UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"partitions"}}})
		s.note("other partitions: %v", err)
	case 3, 4:
		time.Sleep(time.Duration(s.r.IntN(8000)) * time.Millisecond)
	case 5, 6:
		s.signal(g, s.r.IntN(len(g.script)))
	case 7:
		if g.token != nil {
			send(&s.trial, (*node).FailTasks, &v1.FailTasksRequest{Queue: "runs", Failures: []*v1.FailTasksRequest_Failure{{LeaseToken: g.token, NotRetryable: s.r.IntN(2) == 0}}})
		}
	case 8:
		send(&s.trial, (*node).RedriveDeadTasks, &v1.RedriveDeadTasksRequest{Queue: "runs", All: true})
	case 9:
		if g.token != nil {
			send(&s.trial, (*node).AppendLogs, &v1.AppendLogsRequest{Queue: "runs", Batches: []*v1.AppendLogsRequest_Batch{{LeaseToken: g.token, Lines: []*v1.LogLine{{Text: "line"}}}}})
		}
	case 10, 11:
		s.runParts()
	case 12, 13, 14:
		s.poll()
	default:
		s.advance(g)
	}
}

func (s *sagas) witness(op history.RunOp, task, name, value string) {
	s.events = append(s.events, history.RunEvent{Op: op, Task: task, Name: name, Value: value})
}

func (s *sagas) add() {
	g := &saga{id: fmt.Sprintf("01900000-0000-7000-8000-%012x", s.r.Uint32()), key: []string{"", "a", "b"}[s.r.IntN(3)],
		done: map[string]*v1.Step{}, deadlines: map[string]time.Time{}, signals: map[string]time.Time{}}
	for range 6 {
		g.script = append(g.script, v1.StepType(1+s.r.IntN(int(v1.StepType_STEP_TYPE_ADD))))
	}
	send(&s.trial, (*node).AddTasks, &v1.AddTasksRequest{Queue: "runs", Tasks: []*v1.TaskSpec{{Id: g.id, Kind: "saga", Key: g.key}}})
	s.witness(history.RunAdded, g.id, "", "")
	s.all = append(s.all, g)
}

func (s *sagas) signal(g *saga, i int) {
	name := fmt.Sprint(i)
	if _, sent := g.signals[name]; !sent && !g.ended {
		send(&s.trial, (*node).SignalTask, &v1.SignalTaskRequest{Queue: "runs", Id: g.id, Name: name, Value: &v1.Value{Payload: []byte(name)}})
		g.signals[name] = time.Now()
	}
}

// poll requires that each journal has all that any worker has seen, unchanged.
func (s *sagas) poll() {
	for _, task := range send(&s.trial, (*node).PollTasks, &v1.PollTasksRequest{Queue: "runs", MaxTasks: 3, Wait: durationpb.New(10 * time.Millisecond)}).GetTasks() {
		g := s.all[slices.IndexFunc(s.all, func(g *saga) bool { return g.id == task.Id })]
		s.require(!g.ended, "%s is back", g.id)
		g.token = task.LeaseToken
		g.journal = map[string][]*v1.Step{}
		for _, step := range task.Journal.GetSteps() {
			g.journal[step.Name] = append(g.journal[step.Name], step)
		}
		for name, seen := range g.done {
			if seen.Order == nil && g.journal[name] != nil { // A worker of journal version 1 learns it only now.
				seen.Order = g.journal[name][0].Order
			}
			s.require(g.journal[name] != nil && proto.Equal(g.journal[name][0], seen), "step %s of %s was %v, and is %v", name, g.id, seen, g.journal[name])
		}
	}
}

// advance takes the next step of a leased task, or completes it.
func (s *sagas) advance(g *saga) {
	name := fmt.Sprint(len(g.done))
	stored := g.journal[name]
	switch {
	case g.token == nil:
	case len(g.done) == len(g.script):
		results := send(&s.trial, (*node).CompleteTasks, &v1.CompleteTasksRequest{Queue: "runs", LeaseTokens: [][]byte{g.token}}).GetResults()
		if why := results[0].GetError().GetReason(); why == "" || why == reason.TaskAlreadyCompleted {
			g.ended = true
			s.witness(history.RunEnded, g.id, "", "")
		}
		g.token = nil
	case stored != nil && stored[0].State == v1.StepState_STEP_STATE_COMPLETED:
		s.pass(g, stored[0], stored[1:])
	case g.journal == nil: // It has begun a wait, and other things may have happened since.
		send(&s.trial, (*node).ReleaseTasks, &v1.ReleaseTasksRequest{Queue: "runs", LeaseTokens: [][]byte{g.token}})
		g.token = nil
	default:
		s.record(g, name)
	}
}

func (s *sagas) record(g *saga, name string) {
	r := &v1.RecordStepsRequest_Record{LeaseToken: g.token, Name: name, Type: g.script[len(g.done)]}
	part := func(i int) *v1.RecordStepsRequest_Child {
		return &v1.RecordStepsRequest_Child{Queue: "parts", Task: &v1.TaskSpec{Kind: g.id, Payload: fmt.Append(nil, name, "/", i), Key: []string{"", "k"}[s.r.IntN(2)]}}
	}
	switch r.Type {
	case v1.StepType_STEP_TYPE_RUN:
		r.Value = &v1.Value{Payload: fmt.Append(nil, s.r.Uint64()), PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()}
	case v1.StepType_STEP_TYPE_GATHER:
		r.Children = append(r.Children, part(0), part(1))
	case v1.StepType_STEP_TYPE_ADD:
		r.Children = append(r.Children, part(0))
	default:
		// Half of the signals are worth waiting for.
		r.Wait = durationpb.New(7 * time.Second)
		if r.Type == v1.StepType_STEP_TYPE_RECEIVE && len(g.done)%2 == 0 {
			r.Wait = durationpb.New(time.Hour)
		}
		g.deadlines[name] = cmp.Or(g.deadlines[name], time.Now().Add(r.Wait.AsDuration()))
	}
	switch result := send(&s.trial, (*node).RecordSteps, &v1.RecordStepsRequest{Queue: "runs", Records: []*v1.RecordStepsRequest_Record{r}}).GetResults()[0]; {
	case result.Error != nil:
		s.require(reason.LeaseOver.Has(result.Error.Reason), "step %s of %s: %v", name, g.id, result.Error)
		g.token = nil
	case result.Step.GetState() == v1.StepState_STEP_STATE_WAITING || r.Type == v1.StepType_STEP_TYPE_GATHER:
		_, sent := g.signals[name]
		s.require(!sent || r.Type != v1.StepType_STEP_TYPE_RECEIVE, "%s waits for signal %s, which it has", g.id, name)
		g.journal = nil
	default:
		s.pass(g, cmp.Or(result.Step, &v1.Step{Name: name, Type: r.Type, State: v1.StepState_STEP_STATE_COMPLETED, Value: r.Value}), nil)
	}
}

// pass checks the outcome of a step that a worker sees for the first time.
func (s *sagas) pass(g *saga, step *v1.Step, children []*v1.Step) {
	name := step.Name
	g.done[name] = step
	sentAt, sent := g.signals[name]
	deadline, waits := g.deadlines[name]
	switch {
	case step.Signal != "":
		s.require(sent && string(step.Value.GetPayload()) == name, "%s has got %v, which nobody has sent", g.id, step)
	case waits:
		s.require(!time.Now().Before(deadline), "wait %s of %s has ended early", name, g.id)
		s.require(step.Type == v1.StepType_STEP_TYPE_SLEEP || !sent || !sentAt.Before(deadline), "signal %s of %s is lost", name, g.id)
	case step.Type == v1.StepType_STEP_TYPE_ADD:
		s.witness(history.ChildStarted, g.id, name+"/0", step.Task.Id)
	case step.Type == v1.StepType_STEP_TYPE_GATHER:
		s.require(len(children) == 2, "step %s of %s has the children %v", name, g.id, children)
	}
	for i, child := range children {
		s.witness(history.ChildStarted, g.id, fmt.Sprint(name, "/", i), string(child.Value.GetPayload()))
	}
}

func (s *sagas) runParts() {
	for _, task := range send(&s.trial, (*node).PollTasks, &v1.PollTasksRequest{Queue: "parts", MaxTasks: 3, Wait: durationpb.New(10 * time.Millisecond)}).GetTasks() {
		s.witness(history.ChildRan, task.Kind, string(task.Payload), task.Id)
		send(&s.trial, (*node).CompleteTasks, &v1.CompleteTasksRequest{Queue: "parts", LeaseTokens: [][]byte{task.LeaseToken}, Results: []*v1.Value{{Payload: []byte(task.Id)}}})
	}
}

// finish works until every run has ended, and a while longer for a child that may come twice.
func (s *sagas) finish() {
	send(&s.trial, (*node).RedriveDeadTasks, &v1.RedriveDeadTasksRequest{Queue: "runs", All: true})
	for round, quiet := 0, 0; quiet < 15; round++ {
		s.poll()
		for _, g := range s.all {
			for s.signal(g, min(len(g.done), len(g.script)-1)); g.token != nil; {
				s.advance(g)
			}
		}
		s.runParts()
		violations := history.CheckRuns(s.events)
		s.require(round < 400, "%v", violations)
		if len(violations) == 0 {
			quiet++
		} else {
			quiet = 0
		}
		time.Sleep(time.Second)
	}
}

func (s *sagas) checkRows(empty bool) {
	synctest.Wait()
	e := s.c.node(0).engine
	for _, queue := range sagaQueues {
		s.requireSoundRows(queue)
		for n := range int32(4) {
			m, _, err := e.StoredMeta(context.Background(), routing.Root("default", queue).Sibling(n))
			s.require(err == nil && (!empty || (m.Bytes == 0 && m.FirstJournalTimer == 0)), "partition %d of %s is left with %+v: %v", n, queue, m, err)
		}
	}
}
