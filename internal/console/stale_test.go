package console_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
)

func TestTask_isNotCancelledAsDeadAfterARedrive(t *testing.T) {
	n := consoletest.Start(t)
	ids := failTasks(t, n, "mail", &v1.TaskSpec{Kind: "send"}, 2, true, func(int) string { return "boom" })
	b := n.Browser()
	asked := b.Get("task/cancel?queue=mail&id=" + ids[0])
	b.Submit("task/redrive?queue=mail&id=" + ids[0])
	again := answerEntry(b, asked)
	require.Contains(t, again.Text(), "the task is no longer dead")
	require.EqualValues(t, 1, describeQueue(t, n, "mail").GetCounts().GetReady())

	require.Contains(t, answerEntry(b, again).HTML, "Cancelled the task.", "the question has come back with the new state")
	require.Contains(t, answerEntry(b, b.Get("task/cancel?queue=mail&id="+ids[1])).HTML, "Cancelled the task.")
}

func TestChange_goesOnAfterAQueueHasFailedAndNamesIt(t *testing.T) {
	n := consoletest.Start(t)
	id := failTasks(t, n, "mail", &v1.TaskSpec{Kind: "send"}, 1, true, func(int) string { return "boom" })[0]
	fill(t, n, "later", 1)
	b := n.Browser()
	p := answerEntry(b, b.Get("tasks/change?action=move&task="+id+"+gone&task="+id+"+mail"), "to", "later")
	require.Contains(t, p.Text(), "has started for the tasks of mail, but failed for those of gone")
	awaitText(t, b, "queues", "Moved 1 task from mail to later")
}

func TestOperation_leadsToNoSearchThatTheUserMayNotMake(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	twoErrors(t, n)
	root, b := n.SignIn(consoletest.RootKey), n.SignIn(n.Key("blind", access.Read|access.Manage).GetSecret())
	answerEntry(root, root.Get("tasks/change?queue=hooks&state=dead&header=tenant%3Dacme&select=all&action=redrive"), "rate", "0.01")
	p := awaitText(t, b, "schedules", "Redriving tasks in hooks")
	require.Equal(t, http.StatusOK, b.Submit(p.Find(`action="/console/(operation/stop[^"]*)"`)).StatusCode)
	require.NotContains(t, awaitText(t, b, "schedules", "then it was stopped").Text(), "See what still matches")
}

func TestSchedules_keepTheirFilterAfterAChange(t *testing.T) {
	b := consoletest.Start(t).Browser()
	b.Submit("schedule/new", "name", "nightly", "queue", "mail", "kind", "build", "when", "30 2 * * *")
	for _, query := range []string{"queue=mail", ""} {
		for _, label := range []string{"Run now", "Pause", "Resume"} {
			require.Equal(t, query, b.Submit(linkTo(t, b.Get("schedules?"+query), label)).Request.URL.RawQuery, label)
		}
	}
}

func TestOperation_measuresItsProgressByTheTasksThatMatch(t *testing.T) {
	n := consoletest.Start(t)
	failTasks(t, n, "mail", &v1.TaskSpec{Kind: "send"}, 4, true, func(int) string { return "timeout" })
	failTasks(t, n, "mail", &v1.TaskSpec{Kind: "send"}, 96, true, gone)
	b := n.Browser()
	answerEntry(b, b.Get("tasks/change?queue=mail&state=dead&error=timeout&select=all&action=redrive"), "rate", "0.01")
	p := awaitText(t, b, "schedules", "1 done")
	require.Contains(t, p.HTML, "1 of 4 tasks changed")
	require.Regexp(t, `about 5 min[^.]* left`, p.Text())
}
