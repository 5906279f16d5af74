package console

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestOverview_beginsWithTheWorstThatIsTheCase(t *testing.T) {
	fine := queueRow{Explanation: &v1.QueueExplanation{Cause: v1.QueueExplanation_CAUSE_NONE}}
	paused := queueRow{Explanation: &v1.QueueExplanation{Cause: v1.QueueExplanation_CAUSE_PAUSED}}
	failing := queueRow{Explanation: &v1.QueueExplanation{Cause: v1.QueueExplanation_CAUSE_FAILURES}}
	behind := queueRow{Explanation: &v1.QueueExplanation{Behind: true, Cause: v1.QueueExplanation_CAUSE_NO_WORKERS}}
	blocked := queueRow{Explanation: &v1.QueueExplanation{Cause: v1.QueueExplanation_CAUSE_BLOCKED}}
	for want, o := range map[string]overview{
		"Overview: No queue is behind.":                  {Rows: []queueRow{fine, paused}},
		"Both queues are behind: ":                       {Rows: []queueRow{behind, behind}},
		"The queue is behind: ":                          {Rows: []queueRow{behind}},
		"Two of six queues are behind: Two are on time.": {Rows: []queueRow{behind, behind, failing, fine, fine, paused}},
		"One of two queues is failing: One is on time.":  {Rows: []queueRow{failing, fine}},
		"One of two queues is stuck: One is on time.":    {Rows: []queueRow{blocked, fine}},
		"One of two queues cannot be reached: ":          {Rows: []queueRow{{}, behind}},
		"One queue is behind: ":                          {Rows: []queueRow{behind, fine}, More: true},
		"At least 4 queues are behind: More are below.":  {Rows: []queueRow{behind, behind, behind, behind}, More: true},
	} {
		o.judge()
		require.Equal(t, want, o.Heading+": "+o.Rest)
	}
}
