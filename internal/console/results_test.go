package console_test

import (
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
)

func jsonValue(text string) *v1.Value {
	return &v1.Value{Payload: []byte(text), PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()}
}

// startTask adds a task to films, which has no ready ones, and leases it to a worker of some version.
func startTask(t *testing.T, n *consoletest.Node, spec *v1.TaskSpec, version string) (task *v1.LeasedTask, path string) {
	t.Helper()
	_, err := n.Tasks.AddTasks(t.Context(), &v1.AddTasksRequest{Queue: "films", Tasks: []*v1.TaskSpec{spec}})
	require.NoError(t, err)
	polled, err := n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "films", Identity: "worker-1", WorkerVersion: version, MaxTasks: 1})
	require.NoError(t, err)
	require.Len(t, polled.GetTasks(), 1)
	return polled.Tasks[0], "task?queue=films&id=" + polled.Tasks[0].GetId()
}

func completeWith(t *testing.T, n *consoletest.Node, task *v1.LeasedTask, results ...*v1.Value) {
	t.Helper()
	resp, err := n.Tasks.CompleteTasks(t.Context(), &v1.CompleteTasksRequest{Queue: "films", LeaseTokens: [][]byte{task.GetLeaseToken()}, Results: results})
	require.NoError(t, err)
	require.Nil(t, resp.GetResults()[0].GetError())
}

// submitAsShown sends a form of "entry" with what its fields have, except for some pairs of names and values.
func submitAsShown(b *consoletest.Browser, p *consoletest.Page, pairs ...string) *consoletest.Page {
	for _, field := range []string{
		`<input id="in-([^"]*)" name="[^"]*" value="([^"]*)"`,
		`<select id="in-([^"]*)".*?<option value="([^"]*)" selected`,
		`<textarea id="in-([^"]*)"[^>]*>\n([^<]*)<`,
	} {
		for _, m := range regexp.MustCompile(field).FindAllStringSubmatch(p.HTML, -1) {
			pairs = append(pairs, m[1], html.UnescapeString(m[2]))
		}
	}
	return answerEntry(b, p, pairs...) // The first value of a name counts.
}

func TestTask_showsItsProgressAndThenItsResultWithoutAReload(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	task, path := startTask(t, n, &v1.TaskSpec{Kind: "encode", Timeout: anHour, LeaseTime: anHour}, "v1.2")
	_, err := n.Tasks.ReportProgress(t.Context(), &v1.ReportProgressRequest{Queue: "films", Reports: []*v1.ReportProgressRequest_Report{
		{LeaseToken: task.GetLeaseToken(), Progress: &v1.Progress{Fraction: proto.Float64(0.25), Text: "<i>reel 1"}, Checkpoint: jsonValue(`{"frame":900}`)},
	}})
	require.NoError(t, err)
	b := n.Browser()
	p := b.Get(path)
	require.Equal(t, "0.25", p.Find(`<progress value="([^"]*)"`))
	for _, want := range []string{"25 % <i>reel 1", "worker-1 version v1.2", `"frame" : 900`, "Timeout 1 h", "Keep result 1 h from the queue", "Keep completed no"} {
		require.Contains(t, p.Text(), want)
	}

	completeWith(t, n, task, &v1.Value{Payload: []byte("<i>film.mp4")})
	for next, event := b.Watch(p), ""; !strings.Contains(event, html.EscapeString("<i>film.mp4")); {
		event = next()
		require.NotEmpty(t, event)
	}
	p = b.Get(path)
	require.Regexp(t, `Its payload and attempts are not kept. Keep the tasks of this queue Result 11 bytes .* The result is kept until`, p.Text())
	require.NotRegexp(t, "Run again|Clone|<progress", p.HTML)
	require.Contains(t, b.Get(path+"&result-as=Hex").Text(), "3c 69 3e")
	require.Contains(t, b.Submit("task/rerun?queue=films&id="+task.GetId()).Text(), "set keep_completed")
}

func TestKeptTask_isFoundAndRunAgainByThoseWithTheRights(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t, consoletest.Protected(t))
	spec := &v1.TaskSpec{Kind: "encode", Payload: []byte(`{"title":"Metropolis"}`), KeepCompleted: anHour}
	task, path := startTask(t, n, spec, "v1.2")
	completeWith(t, n, task, jsonValue(`"film.mp4"`))
	other, otherPath := startTask(t, n, &v1.TaskSpec{Kind: "cut", KeepCompleted: anHour}, "")
	completeWith(t, n, other)
	rerun := strings.Replace(path, "task", "task/rerun", 1)

	reader := n.SignIn(n.Key("reader", access.Read).GetSecret())
	p := reader.Get(path)
	require.Contains(t, p.Text(), "The result requires the right payloads.")
	require.NotRegexp(t, "Metropolis|film.mp4|Run again", p.HTML)
	require.Contains(t, reader.Get(otherPath).Text(), "The worker gave no result.")
	require.Equal(t, http.StatusForbidden, reader.Get("tasks?queue=films&payload=metro").StatusCode)
	require.Equal(t, http.StatusForbidden, reader.Submit(rerun).StatusCode)

	root := n.SignIn(consoletest.RootKey)
	p = awaitText(t, root, "tasks?q=payload+metro", "1 task matches")
	require.Regexp(t, `films encode Completed at [^.]+ 1 .* 1 of 1 shown`, p.Text())
	p = root.Get(path)
	require.Regexp(t, `It is kept until .*film.mp4.* Attempt 1 .* worker-1 version v1.2 Completed at .*Metropolis`, p.Text())
	require.Equal(t, http.StatusForbidden, root.Post(rerun).StatusCode, "without the CSRF token")
	question := root.Get(linkTo(t, p, "Run again"))
	p = answerEntry(root, question)
	require.NotEqual(t, task.GetId(), p.Request.URL.Query().Get("id"))
	require.Regexp(t, `Ready .*Metropolis`, p.Text())
	answerEntry(root, question)
	require.EqualValues(t, 1, describeQueue(t, n, "films").GetCounts().GetReady())
	require.Contains(t, root.Get("access").Text(), "Run a task again in films")
}

func TestTask_saysThatItsResultHasExpired(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	task, path := startTask(t, n, &v1.TaskSpec{Kind: "encode", KeepResult: durationpb.New(time.Second)}, "")
	completeWith(t, n, task, jsonValue(`"film.mp4"`))
	require.NotRegexp(t, "film.mp4|result is kept", awaitText(t, n.Browser(), path, "The result has expired.").Text())
}

func TestTask_linksToItsDeadLetter(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	task, path := startTask(t, n, &v1.TaskSpec{Kind: "encode"}, "")
	_, err := n.Queues.UpdateQueue(t.Context(), &v1.UpdateQueueRequest{Queue: "films", Config: &v1.QueueConfig{DeadLetterQueue: "failed"},
		UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"dead_letter_queue"}}})
	require.NoError(t, err)
	_, err = n.Tasks.FailTasks(t.Context(), &v1.FailTasksRequest{Queue: "films", Failures: []*v1.FailTasksRequest_Failure{
		{LeaseToken: task.GetLeaseToken(), Error: "no codec", NotRetryable: true},
	}})
	require.NoError(t, err)
	b := n.Browser()
	p := awaitText(t, b, path, "a dead letter in failed")
	require.Contains(t, p.Text(), "no codec")
	require.Regexp(t, "queue=failed", linkTo(t, p, "a dead letter"))
	require.Regexp(t, task.GetId(), linkTo(t, p, "a dead letter"))
}

func TestErrors_showTheirPartsAndTheVersionsOfTheirWorkers(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	b := n.Browser()
	fail := func(version string) string {
		task, path := startTask(t, n, &v1.TaskSpec{Kind: "encode"}, version)
		parts := &v1.TaskError{Type: "CodecError", Message: "no <i>codec", Stack: "at <i>open", Details: jsonValue(`["<i>av1"]`)}
		_, err := n.Tasks.FailTasks(t.Context(), &v1.FailTasksRequest{Queue: "films", Failures: []*v1.FailTasksRequest_Failure{
			{LeaseToken: task.GetLeaseToken(), ErrorParts: parts, NotRetryable: true},
		}})
		require.NoError(t, err)
		return path
	}
	p := b.Get(fail("<i>2"))
	require.Regexp(t, `Type CodecError Message no <i>codec at <i>open Error details .*<i>av1.* version <i>2`, p.Text())
	require.Equal(t, 1, strings.Count(p.Text(), "at <i>open"))
	require.NotContains(t, p.HTML, "<i>")
	awaitText(t, b, "dead", "Type CodecError . Failed on version <i>2.")
	fail("<i>2")
	fail("3")
	awaitText(t, b, "dead", "Failed on version <i>2 (2) and version 3 (1).")
	awaitText(t, b, "workers?queue=films", "worker-1 version 3")
}

func TestTopErrors_nameATypeThatTheTextLacks(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	task, _ := startTask(t, n, &v1.TaskSpec{Kind: "encode"}, "")
	_, err := n.Tasks.FailTasks(t.Context(), &v1.FailTasksRequest{Queue: "films", Failures: []*v1.FailTasksRequest_Failure{
		{LeaseToken: task.GetLeaseToken(), Error: "no codec", ErrorParts: &v1.TaskError{Type: "CodecError"}, NotRetryable: true},
	}})
	require.NoError(t, err)
	awaitText(t, n.Browser(), "queue?queue=films", "CodecError: no codec")
}

func TestForms_setAndKeepTheOptionsOfTasks(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	b := n.Browser()
	p := b.Submit("queue/new", "name", "films", "timeout", "10m", "keep_result", "2h", "keep_completed", "1d", "keep_completed_bytes", "1.5 GiB")
	require.Regexp(t, "Timeout 10m .*Keep results 2h Keep completed 24h Max size kept 1536MiB", p.Text())
	require.EqualValues(t, 3<<29, describeQueue(t, n, "films").GetSettings().GetKeepCompletedBytes())
	require.Contains(t, b.Submit("queue/settings?queue=films", "keep_completed_bytes", "much").Text(), "Max size kept")

	options := func(p *consoletest.Page) []any {
		got, err := n.Tasks.GetTask(t.Context(), &v1.GetTaskRequest{Queue: "films", Id: p.Request.URL.Query().Get("id")})
		require.NoError(t, err, p.Text())
		task := got.GetTask()
		return []any{task.GetJsonBytes(), task.GetTimeout().AsDuration(), task.GetKeepResult().AsDuration(), task.GetKeepCompleted() != nil}
	}
	p = submitAsShown(b, b.Get("add?queue=films"), "payload", "{}", "format", "bytes", "timeout", "90s", "keep-result", "5m", "keep-completed", "0s")
	want := []any{true, 90 * time.Second, 5 * time.Minute, true}
	require.Equal(t, want, options(p))
	clone := linkTo(t, p, "Clone and edit")
	require.Equal(t, want, options(submitAsShown(b, b.Get(clone))))
	require.Contains(t, submitAsShown(b, b.Get(clone), "payload", "{oops").Text(), "The payload is not JSON")

	schedules := v1.NewScheduleServiceClient(n.Conn)
	task := &v1.TaskSpec{Kind: "encode", Payload: []byte("{}"), JsonBytes: true, Timeout: anHour, KeepResult: anHour, KeepCompleted: &durationpb.Duration{}}
	_, err := schedules.PutSchedule(t.Context(), &v1.PutScheduleRequest{Queue: "films", Name: "nightly", Spec: &v1.ScheduleSpec{Cron: "0 0 29 2 *", Task: task}})
	require.NoError(t, err)
	for _, edit := range [][]string{{"jitter", "1m"}, {"payload", "[]"}} {
		submitAsShown(b, b.Get("schedule/edit?queue=films&name=nightly"), edit...)
	}
	got, err := schedules.GetSchedule(t.Context(), &v1.GetScheduleRequest{Queue: "films", Name: "nightly"})
	require.NoError(t, err)
	task.Payload = []byte("[]")
	require.True(t, proto.Equal(task, got.GetSchedule().GetSpec().GetTask()), "%v", got)
}

func TestSchedules_showTheirOwnerAndThatItNoLongerDeclaresThem(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	b, schedules := n.Browser(), v1.NewScheduleServiceClient(n.Conn)
	spec := &v1.ScheduleSpec{Cron: "0 0 29 2 *", Task: &v1.TaskSpec{Kind: "encode"}}
	_, err := schedules.PutSchedule(t.Context(), &v1.PutScheduleRequest{Queue: "films", Name: "nightly", Spec: spec, Owner: "studio"})
	require.NoError(t, err)
	p := submitAsShown(b, b.Get("schedule/edit?queue=films&name=nightly"), "jitter", "1m")
	require.Regexp(t, "declared by studio .*spread over 1 min", p.Text())
	require.NotContains(t, p.Text(), "About to be deleted")

	_, err = schedules.PruneSchedules(t.Context(), &v1.PruneSchedulesRequest{Owner: "studio"})
	require.NoError(t, err)
	awaitText(t, b, "schedules", "About to be deleted")
}

func TestChange_reachesOnlyTheTasksWithThePayload(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	twoErrors(t, n)
	failTasks(t, n, "hooks", &v1.TaskSpec{Kind: "deliver", Payload: []byte("Order 17")}, 2, true, func(int) string { return "gone" })
	b := n.Browser()
	answerEntry(b, awaitText(t, b, "tasks/change?queue=hooks&state=dead&payload=order&select=all&action=redrive", "Redrive 2 tasks in hooks?"))
	awaitText(t, b, "queues", "Redrove 2 tasks in hooks")
	require.EqualValues(t, 45, describeQueue(t, n, "hooks").GetCounts().GetDead())
}
