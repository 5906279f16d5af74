package explain_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestQueueProblems_tellABlockedGroupFromASleepingTask(t *testing.T) {
	for name, c := range map[string]struct {
		keys []string
		want []lag.Problem
	}{
		"blocked":  {[]string{"a", "a"}, []lag.Problem{lag.ProblemDeadTasks, lag.ProblemStalled}},
		"sleeping": {[]string{"a", "b"}, []lag.Problem{lag.ProblemDeadTasks}},
	} {
		t.Run(name, func(t *testing.T) {
			matchingtest.ToExplain(t, &v1.QueueConfig{Ordered: true}, func(f *matchingtest.Fixture) {
				require.Nil(f, f.QueueProblems(f.Ctx, time.Minute), "nothing has been judged yet")
				f.AddSpecs(2, func(i int, s *v1.TaskSpec) { s.Key = c.keys[i] })
				f.FailNext(true)
				for _, task := range f.Poll("q", 1, time.Second, time.Minute) {
					f.SuspendForAnHour(task, &v1.RecordStepsRequest_Record{Type: v1.StepType_STEP_TYPE_SLEEP})
				}
				time.Sleep(10 * time.Minute)
				var found []lag.Problem
				for _, p := range f.QueueProblems(f.Ctx, time.Minute).Found {
					require.False(f, p.Secondary)
					found = append(found, p.Problem)
				}
				require.ElementsMatch(f, c.want, found)
			})
		})
	}
}
