package console_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

type stepRecord = v1.RecordStepsRequest_Record

// recordSteps records steps of a task of films, and suspends it if the last one waits.
func recordSteps(t *testing.T, n *consoletest.Node, task *v1.LeasedTask, records ...*stepRecord) {
	t.Helper()
	for _, r := range records {
		r.LeaseToken = task.GetLeaseToken()
	}
	resp, err := v1.NewStepServiceClient(n.Conn).RecordSteps(t.Context(), &v1.RecordStepsRequest{Queue: "films", Records: records})
	require.NoError(t, err)
	for _, result := range resp.GetResults() {
		require.Nil(t, result.GetError())
	}
	if resp.Results[len(records)-1].GetStep().GetState() == v1.StepState_STEP_STATE_WAITING {
		_, err = n.Tasks.ReleaseTasks(t.Context(), &v1.ReleaseTasksRequest{Queue: "films", LeaseTokens: [][]byte{task.GetLeaseToken()}})
		require.NoError(t, err)
	}
}

func appendLog(t *testing.T, n *consoletest.Node, task *v1.LeasedTask, dropped int32, lines ...*v1.LogLine) {
	t.Helper()
	_, err := v1.NewStepServiceClient(n.Conn).AppendLogs(t.Context(), &v1.AppendLogsRequest{Queue: "films",
		Batches: []*v1.AppendLogsRequest_Batch{{LeaseToken: task.GetLeaseToken(), Dropped: dropped, Lines: lines}}})
	require.NoError(t, err)
}

// killNext lets the next task of a queue die of a CodecError, and returns its ID.
func killNext(t *testing.T, n *consoletest.Node, queue, message string) string {
	t.Helper()
	var polled *v1.PollTasksResponse
	await.NoError(t, "a task is ready", func() (err error) {
		if polled, err = n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: queue, MaxTasks: 1}); err == nil && len(polled.GetTasks()) == 0 {
			err = fmt.Errorf("%s has none", queue)
		}
		return err
	})
	_, err := n.Tasks.FailTasks(t.Context(), &v1.FailTasksRequest{Queue: queue, Failures: []*v1.FailTasksRequest_Failure{
		{LeaseToken: polled.Tasks[0].GetLeaseToken(), NotRetryable: true, ErrorParts: &v1.TaskError{Type: "CodecError", Message: message}},
	}})
	require.NoError(t, err)
	return polled.Tasks[0].GetId()
}

func TestRun_isShownAndSignalledByThoseWithTheRights(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t, consoletest.Protected(t))
	task, path := startTask(t, n, &v1.TaskSpec{Kind: "upload", LeaseTime: anHour}, "")
	appendLog(t, n, task, 3, &v1.LogLine{Text: "<i>secret line\a", Level: "warn"})
	recordSteps(t, n, task, &stepRecord{Name: "<i>scan", Value: jsonValue(`"<i>secret"`)}, &stepRecord{Name: "probe", Value: jsonValue(`"` + strings.Repeat("secret", 100) + `"`)},
		&stepRecord{Name: "review", Type: v1.StepType_STEP_TYPE_RECEIVE})
	at := func(route string) string { return strings.Replace(path, "task", "task/"+route, 1) }

	reader := n.SignIn(n.Key("reader", access.Read).GetSecret())
	p := reader.Get(path)
	require.Regexp(t, "<i>scan step Completed .* The log requires the right payloads", p.Text())
	require.NotRegexp(t, "secret|602 bytes|Send a signal", p.HTML+reader.Get(at("step")+"&entry=step:probe").HTML)
	require.Equal(t, http.StatusForbidden, reader.Submit(at("signal"), "name", "review").StatusCode)
	require.Equal(t, http.StatusForbidden, reader.Submit(at("redrive-from")+"&step=probe").StatusCode)
	require.Contains(t, reader.Get("tasks?queue=films").Text(), "waits for the signal “review”")

	root := n.SignIn(consoletest.RootKey)
	require.Contains(t, root.Submit(at("run")).Text(), "now waits for a signal")
	p = root.Get(path)
	require.Regexp(t, `It waits for the signal “review” .*"<i>secret".* 3 lines dropped .* warn <i>secret line\\a`, p.Text())
	require.NotContains(t, p.HTML, "<i>")
	require.Contains(t, root.Get(linkTo(t, p, "602 bytes")).Text(), strings.Repeat("secret", 100))
	require.Equal(t, http.StatusNotFound, root.Get(at("step")+"&entry=signal:review").StatusCode)
	form := root.Get(linkTo(t, p, "Send a signal"))
	require.Contains(t, submitAsShown(root, form, "value", "yes").Text(), "value is not JSON")
	require.Regexp(t, "received “review” true review signal Arrived", submitAsShown(root, form, "value", "true").Text())
	require.Contains(t, root.Submit(at("signal"), "name", "review", "value", "false").Text(), "another value")
}

func TestRun_pagesAFullJournalAndItsLog(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	task, path := startTask(t, n, &v1.TaskSpec{Kind: "import", LeaseTime: anHour}, "")
	for first := 0; first < api.MaxJournalEntries; first += 1000 {
		var records []*stepRecord
		var lines []*v1.LogLine
		for i := first + 1; i <= first+1000; i++ {
			records, lines = append(records, &stepRecord{Name: fmt.Sprint("row-", i)}), append(lines, &v1.LogLine{Text: fmt.Sprintf("line-%d %0120d", i, 0)})
		}
		recordSteps(t, n, task, records...)
		appendLog(t, n, task, 0, lines...)
	}
	b := n.Browser()
	p := b.Get(path)
	require.Less(t, len(p.HTML), 200<<10)
	require.Regexp(t, "row-10000 .* 9,951 to 10,000 of 10,000 .* line-10000 .* 9,801 to 10,000 of 10,000", p.Text())
	require.Regexp(t, "row-9901 .* 9,901 to 9,950 of", b.Get(linkTo(t, p, "Previous")).Text())
	require.Regexp(t, `row-1 .* 1 to 50 of .* \d,000 lines dropped .* line-\d001 `, b.Get(path+"&steps-to=-5&log-to=1").Text())
}

func TestFailure_leadsThroughDependenciesAndChildrenToItsCause(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t, consoletest.Protected(t))
	b := n.SignIn(consoletest.RootKey)
	task, path := startTask(t, n, &v1.TaskSpec{Kind: "upload", LeaseTime: anHour}, "")
	after := &v1.TaskSpec{Kind: "notify", After: []*v1.TaskRef{{Queue: "films", Id: task.GetId()}}}
	added, err := n.Tasks.AddTasks(t.Context(), &v1.AddTasksRequest{Queue: "cuts", Tasks: []*v1.TaskSpec{after, after}})
	require.NoError(t, err)
	dependent := "task?queue=cuts&id=" + added.Results[0].GetId()
	recordSteps(t, n, task, &stepRecord{Name: "scan"}, &stepRecord{Name: "sizes", Type: v1.StepType_STEP_TYPE_GATHER,
		Children: []*v1.RecordStepsRequest_Child{{Queue: "cuts", Task: &v1.TaskSpec{Kind: "encode"}}}})
	require.Contains(t, awaitText(t, b, path, "Dependent in cuts").Text(), "It waits for 1 of 1 child")

	child := killNext(t, n, "cuts", "no such codec")
	killNext(t, n, "films", "a child failed")
	p := awaitText(t, b, dependent, "Root cause")
	require.Regexp(t, `Root cause encode .* through 1 other task Dead CodecError: no such codec .* upload \S+ Dead Parent in films`, p.Text())
	require.Equal(t, child, p.Find(`Root cause</span> <a href="[^"]*id=([^&"]*)`))
	require.Contains(t, b.Get("task?queue=cuts&id="+child).Text(), "Caller in films")
	require.Regexp(t, "no such codec .* died because other tasks failed", awaitText(t, b, "dead?queue=cuts", "3 dead tasks").Text())
	groups, err := n.Queues.ListErrorGroups(t.Context(), &v1.ListErrorGroupsRequest{Queue: "cuts", MaxGroups: 1})
	require.NoError(t, err)
	require.Equal(t, "CodecError", groups.Groups[0].GetErrorType())

	p = n.SignIn(n.Key("cutter", access.Read, "cuts").GetSecret()).Get(dependent)
	require.Contains(t, p.Text(), "No access")
	require.NotRegexp(t, "upload|a child failed|Root cause", p.Text())

	question := b.Get(linkTo(t, b.Get(path), "Redrive from this step"))
	require.Contains(t, question.Text(), "Steps scan and sizes")
	require.NotRegexp(t, "Dead|sizes", answerEntry(b, question).Find(`(?s)<div id="verdict">(.*)<section id="relatives"`))
	require.Zero(t, describeQueue(t, n, "films").GetCounts().GetDead())
}

func TestBatch_showsItsMembersAndTheirProgress(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	added, err := n.Tasks.AddTasks(t.Context(), &v1.AddTasksRequest{Queue: "cuts", Tasks: []*v1.TaskSpec{{Kind: "merge", BatchSize: 20}}})
	require.NoError(t, err)
	final := &v1.TaskRef{Queue: "cuts", Id: added.Results[0].GetId()}
	for i := range 12 {
		member, _ := startTask(t, n, &v1.TaskSpec{Kind: "encode", Batch: final, LeaseTime: anHour}, "")
		if i < 5 {
			completeWith(t, n, member)
		}
	}
	b := n.Browser()
	p := awaitText(t, b, "task?queue=cuts&id="+final.Id, "25 % 5 of 20 members")
	require.Equal(t, 7, strings.Count(p.Text(), "Leased Member in films"))
	require.NotContains(t, p.Text(), "when a worker is free")
	require.Equal(t, 12, strings.Count(b.Get(linkTo(t, p, "Show 2 more")).Text(), "Member in films"))
	require.Contains(t, b.Get("tasks?queue=cuts").Text(), "5 of 20 members")
}

func TestOverview_listsFailuresBeforeTheirMinuteIsOnRecord(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	twoErrors(t, n)
	require.NotContains(t, n.Browser().Get("").Text(), "No failed attempts")
}
