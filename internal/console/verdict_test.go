package console

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestOverview_beginsWithTheWorstThatIsTheCase(t *testing.T) {
	fine := queueRow{Explanation: &v1.QueueExplanation{Cause: v1.QueueExplanation_CAUSE_NONE}}
	paused := queueRow{Explanation: &v1.QueueExplanation{Cause: v1.QueueExplanation_CAUSE_PAUSED}}
	failing := queueRow{Explanation: &v1.QueueExplanation{Cause: v1.QueueExplanation_CAUSE_FAILURES}}
	behind := queueRow{Explanation: &v1.QueueExplanation{Behind: true, Cause: v1.QueueExplanation_CAUSE_NO_WORKERS}}
	blocked := queueRow{Explanation: &v1.QueueExplanation{Cause: v1.QueueExplanation_CAUSE_BLOCKED}}
	flaky := queueRow{Explanation: &v1.QueueExplanation{Cause: v1.QueueExplanation_CAUSE_NONE, Summary: "keeping up; 8% of attempts are failing", Findings: []*v1.Finding{{Cause: "keeping_up"}, {Cause: "attempts_failing"}}}}
	require.Equal(t, "Failing: Keeping up; 8% of attempts are failing", flaky.State()+": "+flaky.Cause())
	dead := queueRow{Explanation: &v1.QueueExplanation{Cause: v1.QueueExplanation_CAUSE_NONE, Findings: []*v1.Finding{{Cause: "tasks_dead"}}}}
	died := queueRow{Explanation: &v1.QueueExplanation{Cause: v1.QueueExplanation_CAUSE_NONE, Findings: []*v1.Finding{{Cause: "tasks_dead"}, {Cause: "recent_failures"}}}}
	for want, o := range map[string]overview{
		"Overview: No queues are behind.":                                {Rows: []queueRow{fine, paused}},
		"Both queues are behind: ":                                       {Rows: []queueRow{behind, behind}},
		"The queue is behind: ":                                          {Rows: []queueRow{behind}},
		"Two of six queues are behind, one is failing: Two are on time.": {Rows: []queueRow{behind, behind, failing, fine, fine, paused}},
		"One of three queues is failing, two are behind: ":               {Rows: []queueRow{failing, behind, behind}},
		"One of two queues is failing: One is on time.":                  {Rows: []queueRow{failing, fine}},
		"The queue is losing tasks: ":                                    {Rows: []queueRow{{Explanation: &v1.QueueExplanation{Cause: v1.QueueExplanation_CAUSE_EXPIRED}}}},
		"One of two queues is losing tasks, one is behind: ":             {Rows: []queueRow{died, behind}},
		"One of two queues is behind: ":                                  {Rows: []queueRow{behind, dead}},
		"The queue is failing: ":                                         {Rows: []queueRow{flaky}},
		"One of two queues is stuck: One is on time.":                    {Rows: []queueRow{blocked, fine}},
		"One of two queues cannot be reached: ":                          {Rows: []queueRow{{}, behind}},
		"One queue is behind: ":                                          {Rows: []queueRow{behind, fine}, More: true},
		"At least 2 queues are behind, one is failing: ":                 {Rows: []queueRow{behind, behind, failing}, More: true},
		"At least 4 queues are behind: See the list for more.":           {Rows: []queueRow{behind, behind, behind, behind}, More: true},
	} {
		o.judge()
		require.Equal(t, want, o.Heading+": "+o.Rest)
	}
}

func TestOperation_withALimitTellsTheTimeLeftByIt(t *testing.T) {
	start := time.Date(2026, 12, 17, 14, 0, 0, 0, time.UTC)
	o := operation{now: start.Add(4 * time.Second), Operation: &v1.Operation{
		Request: &v1.UpdateTasksRequest{RateLimit: 3}, StartedAt: timestamppb.New(start), Total: 205, Examined: 8, Changed: 8,
	}}
	require.Equal(t, 66*time.Second, o.Left())
	o.now = start.Add(80 * time.Second)
	require.Greater(t, o.Left(), 30*time.Minute, "it is far slower than its limit")
}

func TestOperation_withAFilterGuessesNoTimeFromItsFirstTasks(t *testing.T) {
	start := time.Date(2026, 12, 17, 14, 0, 0, 0, time.UTC)
	o := operation{now: start.Add(5 * time.Second), Operation: &v1.Operation{
		Request:   &v1.UpdateTasksRequest{RateLimit: 2, Filter: &v1.TaskFilter{ErrorContains: "timeout"}},
		StartedAt: timestamppb.New(start), Total: 100_000, Examined: 10, Changed: 10,
	}}
	require.Zero(t, o.Left())
	o.matches = 50
	require.Equal(t, 21*time.Second, o.Left())
}
