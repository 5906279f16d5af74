package matching

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// suspendForAnHour lets a task of q wait at the step "s".
func (f *fixture) suspendForAnHour(task *v1.LeasedTask, wait *v1.RecordStepsRequest_Record) {
	f.Helper()
	wait.LeaseToken = task.GetLeaseToken()
	wait.Name = "s"
	wait.Wait = durationpb.New(time.Hour)
	resp, err := f.RecordSteps(f.ctx, &v1.RecordStepsRequest{Namespace: "default", Queue: "q", Records: []*v1.RecordStepsRequest_Record{wait}})
	require.NoError(f, err)
	require.Nil(f, resp.GetResults()[0].GetError())
	_, err = f.ReleaseTasks(f.ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{task.GetLeaseToken()}})
	require.NoError(f, err)
}

func TestExplain_namesTheWaitOfATaskAlsoToItsGroup(t *testing.T) {
	gather := func(delay time.Duration) *v1.RecordStepsRequest_Record {
		child := &v1.TaskSpec{Id: spec("").Id, Kind: "k", Delay: durationpb.New(delay)}
		return &v1.RecordStepsRequest_Record{Type: v1.StepType_STEP_TYPE_GATHER, Children: []*v1.RecordStepsRequest_Child{{Queue: "q", Task: child}}}
	}
	for name, c := range map[string]struct {
		wait         *v1.RecordStepsRequest_Record
		cause        v1.WaitCause
		text, action string
		seconds      float64
	}{
		"sleep":      {&v1.RecordStepsRequest_Record{Type: v1.StepType_STEP_TYPE_SLEEP}, v1.WaitCause_WAIT_CAUSE_SLEEP, `sleeps at step "s"`, "wake", 3600},
		"signal":     {&v1.RecordStepsRequest_Record{Type: v1.StepType_STEP_TYPE_RECEIVE, Signals: []string{"yes", "no"}}, v1.WaitCause_WAIT_CAUSE_SIGNAL, `"yes" or "no"`, "send_signal", 0},
		"child":      {gather(10 * time.Minute), v1.WaitCause_WAIT_CAUSE_CHILDREN, "1 of 1 child", "run_now", 600},
		"late child": {gather(2 * time.Hour), v1.WaitCause_WAIT_CAUSE_CHILDREN, "it is delayed", "run_now", 3600},
	} {
		t.Run(name, func(t *testing.T) {
			toExplain(t, &v1.QueueConfig{Ordered: true}, func(f *fixture) {
				specs := f.addSpecs(2, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
				defer f.handle(1, time.Second, func(task *v1.LeasedTask) { f.suspendForAnHour(task, c.wait) })()
				time.Sleep(3 * time.Second)
				for i, cause := range []v1.WaitCause{c.cause, v1.WaitCause_WAIT_CAUSE_GROUP} {
					e := f.explain(specs[i].Id, nil)
					require.Len(f, e.GetReasons(), 1, "%v", e)
					r := e.GetReasons()[0]
					require.Equal(f, cause, r.GetCause())
					require.Contains(f, r.GetText(), c.text)
					require.Equal(f, c.action, r.GetRemedies()[0].GetAction())
					require.InDelta(f, c.seconds, e.GetStart().GetWait().AsDuration().Seconds(), 5)
					require.Equal(f, i == 1 || c.seconds == 0, e.GetStart().GetAtLeast())
				}
			})
		})
	}
}

func TestExplainQueue_countsSuspendingAsWorkAndSleepersAsNoBacklog(t *testing.T) {
	toExplain(t, &v1.QueueConfig{KeyConcurrency: new(int32(1))}, func(f *fixture) {
		f.addSome("q", 600)
		defer f.handle(1, time.Second, func(task *v1.LeasedTask) {
			f.suspendForAnHour(task, &v1.RecordStepsRequest_Record{Type: v1.StepType_STEP_TYPE_SLEEP})
		})()
		time.Sleep(3 * time.Minute)
		e := f.explainQueue("q")
		require.Equal(f, v1.QueueExplanation_CAUSE_BACKLOG, e.GetCause(), "%v", e)
		require.InDelta(f, 420, e.GetDoneIn().AsDuration().Seconds(), 30)
		require.Greater(f, e.GetWorkers().GetWanted(), int32(1))

		time.Sleep(15 * time.Minute)
		e, outcome := f.withTenMoreWorkers()
		require.Equal(f, "600 tasks are sleeping or waiting for signals or children", e.GetSummary())
		require.EqualValues(f, 600, e.GetHeld())
		require.Zero(f, e.GetWorkers().GetWanted())
		require.Zero(f, outcome.GetLimitedBy())
		require.False(f, outcome.GetCaughtUp().GetAtLeast())
	})
}
