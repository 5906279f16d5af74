package explain_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestExplain_namesTheWaitOfATaskAlsoToItsGroup(t *testing.T) {
	gather := func(delay time.Duration) *v1.RecordStepsRequest_Record {
		child := &v1.TaskSpec{Id: matchingtest.Spec("").Id, Kind: "k", Delay: durationpb.New(delay)}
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
			matchingtest.ToExplain(t, &v1.QueueConfig{Ordered: true}, func(f *matchingtest.Fixture) {
				specs := f.AddSpecs(2, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
				defer f.Handle(1, time.Second, func(task *v1.LeasedTask) { f.SuspendForAnHour(task, c.wait) })()
				time.Sleep(3 * time.Second)
				for i, cause := range []v1.WaitCause{c.cause, v1.WaitCause_WAIT_CAUSE_GROUP} {
					e := f.Explain(specs[i].Id, nil)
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
	matchingtest.ToExplain(t, &v1.QueueConfig{KeyConcurrency: new(int32(1))}, func(f *matchingtest.Fixture) {
		f.AddSome("q", 600)
		defer f.Handle(1, time.Second, func(task *v1.LeasedTask) {
			f.SuspendForAnHour(task, &v1.RecordStepsRequest_Record{Type: v1.StepType_STEP_TYPE_SLEEP})
		})()
		time.Sleep(3 * time.Minute)
		e := f.QueueExplanation("q")
		require.Equal(f, v1.QueueExplanation_CAUSE_BACKLOG, e.GetCause(), "%v", e)
		require.InDelta(f, 420, e.GetDoneIn().AsDuration().Seconds(), 30)
		require.Greater(f, e.GetWorkers().GetWanted(), int32(1))

		time.Sleep(15 * time.Minute)
		e, outcome := withTenMoreWorkers(f)
		require.Equal(f, "600 tasks are sleeping or waiting for signals or children", e.GetSummary())
		require.EqualValues(f, 600, e.GetHeld())
		require.Zero(f, e.GetWorkers().GetWanted())
		require.Zero(f, outcome.GetLimitedBy())
		require.False(f, outcome.GetCaughtUp().GetAtLeast())
	})
}
