package console_test

import (
	"fmt"
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// failTasks adds tasks to a queue that has no ready ones, and lets each fail once. They die, or else retry in an hour.
func failTasks(t *testing.T, n *consoletest.Node, queue string, like *v1.TaskSpec, tasks int, die bool, text func(i int) string) (ids []string) {
	t.Helper()
	add := &v1.AddTasksRequest{Queue: queue}
	for range tasks {
		add.Tasks = append(add.Tasks, like)
	}
	_, err := n.Tasks.AddTasks(t.Context(), add)
	require.NoError(t, err)
	for len(ids) < tasks {
		polled, err := n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: queue, Identity: "worker-1", MaxTasks: 100})
		require.NoError(t, err)
		fail := &v1.FailTasksRequest{Queue: queue}
		for _, task := range polled.GetTasks() {
			fail.Failures = append(fail.Failures, &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken(), Error: text(len(ids)), NotRetryable: die, RetryDelay: anHour})
			ids = append(ids, task.GetId())
		}
		_, err = n.Tasks.FailTasks(t.Context(), fail)
		require.NoError(t, err)
	}
	return ids
}

// twoErrors lets 40 tasks of hooks die of a refused connection, and 5 of another error.
func twoErrors(t *testing.T, n *consoletest.Node) []string {
	like := &v1.TaskSpec{Kind: "deliver", Payload: []byte(`{"card":"4111"}`), Headers: map[string]string{"tenant": "acme"}}
	return failTasks(t, n, "hooks", like, 45, true, func(i int) string {
		if i < 40 {
			return fmt.Sprintf("dial tcp 10.0.0.%d:443: connection refused", i%2)
		}
		return "status 410 Gone"
	})
}

// linkTo returns the path of the first link whose text begins with label.
func linkTo(t *testing.T, p *consoletest.Page, label string) string {
	t.Helper()
	path := p.Find(`href="/console/([^"]*)"[^>]*>(?:<svg[^>]*><use[^>]*></svg>)?` + regexp.QuoteMeta(label))
	if path == "" {
		// The buttons of an error send the form of the filter.
		button := p.Find(`form="filter"[^>]* name="([^"]*" value="[^"]*)">(?:<svg[^>]*><use[^>]*></svg>)?` + regexp.QuoteMeta(label))
		if button != "" {
			path = "dead?" + strings.Replace(button, `" value="`, "=", 1) + "&" + p.Request.URL.RawQuery
		}
	}
	require.NotEmpty(t, path, "no link %q in: %s", label, p.Text())
	return path
}

// answerEntry sends the form of a question with its hidden fields, as a browser does.
func answerEntry(b *consoletest.Browser, p *consoletest.Page, pairs ...string) *consoletest.Page {
	_, form, _ := strings.Cut(p.HTML, `<form class="fields`)
	form, _, _ = strings.Cut(form, "</form>")
	for _, m := range regexp.MustCompile(`type="hidden" name="([^"]*)" value="([^"]*)"`).FindAllStringSubmatch(form, -1) {
		pairs = append(pairs, m[1], html.UnescapeString(m[2]))
	}
	return b.Post(strings.TrimPrefix(p.Request.URL.RequestURI(), "/console/"), pairs...)
}

// awaitText gets a page until it has a text. Searches and counts have time limits, so on a slow machine one attempt may say less.
func awaitText(t *testing.T, b *consoletest.Browser, path, text string) (p *consoletest.Page) {
	t.Helper()
	await.NoError(t, "the page says "+text, func() error {
		if p = b.Get(path); !strings.Contains(p.Text(), text) {
			return fmt.Errorf("it says: %s", p.Text())
		}
		return nil
	})
	return p
}

func TestTasks_areFoundByWhatPeopleType(t *testing.T) {
	n := consoletest.Start(t)
	ids := twoErrors(t, n)
	fill(t, n, "mail", 3)
	b := n.Browser()
	for query, want := range map[string]string{
		"q=410+gone":                         "5 match",
		"q=error+refused&queue=hooks":        "40 match",
		"q=deliver&queue=hooks":              "25 or more match",
		"q=tenant%3Dacme&queue=hooks":        "45 match",
		"q=mail":                             "3 match",
		"q=ready":                            "3 match",
		"q=older+than+1h":                    "No matching tasks",
		"q=" + ids[44]:                       "Attempt 1",
		"q=" + ids[44][:24] + "ffffffffffff": "No task has this ID",
		"state=daed":                         "is not a state",
	} {
		awaitText(t, b, "tasks?"+query, want)
	}
}

func TestTasks_pagesListEachTaskOfAllQueuesOnce(t *testing.T) {
	n := consoletest.Start(t)
	for _, queue := range []string{"a", "b", "c"} {
		fill(t, n, queue, 25)
	}
	fill(t, n, "a", 7)
	b, seen := n.Browser(), map[string]bool{}
	for next := "tasks"; next != ""; {
		p := b.Get(next)
		for _, m := range regexp.MustCompile(`name="task" value="([^"]*)"`).FindAllStringSubmatch(p.HTML, -1) {
			require.False(t, seen[m[1]], "twice: %s", m[1])
			seen[m[1]] = true
		}
		next = p.Find(`href="/console/([^"]*)">(?:Next|Keep searching)<`)
	}
	require.Len(t, seen, 82)
}

func TestDead_redrivesOnlyTheTasksOfOneError(t *testing.T) {
	n := consoletest.Start(t)
	twoErrors(t, n)
	b := n.Browser()
	p := awaitText(t, b, "dead", "45 dead tasks, two errors")
	require.Contains(t, p.Text(), "40 89 % dial tcp address: connection refused")

	// A form that is sent twice redrives ten, not twenty.
	trial := awaitText(t, b, linkTo(t, p, "Redrive ten"), "Redrive 10 tasks")
	answerEntry(b, trial)
	awaitText(t, b, "dead", "Redrove 10 tasks in hooks")
	require.Equal(t, http.StatusOK, answerEntry(b, trial).StatusCode)

	answerEntry(b, awaitText(t, b, linkTo(t, p, "Redrive all"), "Redrive 30 tasks in hooks?"))
	awaitText(t, b, "queues", "Redrove 30 tasks in hooks")
	counts := describeQueue(t, n, "hooks").GetCounts()
	require.Equal(t, []int64{40, 5}, []int64{counts.GetReady(), counts.GetDead()})

	require.Contains(t, b.Submit(p.Find(`action="/console/(dead/mark[^"]*)"`), "mark", "ignore").Text(), "The error is hidden")
	b.Submit("dead/mark?queue=hooks&id="+errorgroup.Parse("status 410 Gone").ID(), "mark", "resolve")
	awaitText(t, b, "dead", "Show 1 resolved or ignored")
}

func TestOperation_isShownEverywhereAndCanBeStopped(t *testing.T) {
	n := consoletest.Start(t)
	twoErrors(t, n)
	b := n.Browser()
	answerEntry(b, b.Get("tasks/change?queue=hooks&state=dead&select=all&action=redrive"), "rate", "0.01")
	p := awaitText(t, b, "schedules", "Redriving tasks in hooks State dead.")
	p = b.Submit(p.Find(`action="/console/(operation/stop[^"]*)"`), "next", p.Find(`name="next" value="([^"]*)"`))
	require.Equal(t, "/console/schedules", p.Request.URL.Path)
	require.Contains(t, p.Text(), "Stopping the operation in hooks.")
	awaitText(t, b, "schedules", "then it was stopped")
	require.Greater(t, describeQueue(t, n, "hooks").GetCounts().GetDead(), int64(40))
}

func TestChange_neverSelectsMoreThanTheUserHas(t *testing.T) {
	n := consoletest.Start(t)
	ids := twoErrors(t, n)
	b := n.Browser()
	for _, query := range []string{"queue=hooks", "queue=hooks&select=some", "select=all", "queue=hooks&select=all&state=daed", "queue=hooks&select=all&id=" + ids[0]} {
		require.Equal(t, http.StatusBadRequest, b.Submit("tasks/change?action=cancel&"+query, "confirm", "hooks").StatusCode, query)
	}
	require.Equal(t, http.StatusUnprocessableEntity, b.Submit("tasks/change?action=cancel&queue=hooks&select=all").StatusCode, "the name must be typed")

	answerEntry(b, b.Get("tasks/change?action=cancel&queue=hooks&task="+ids[0]+"+hooks&task="+ids[1]+"+hooks"))
	awaitText(t, b, "tasks", "Cancelled 2 tasks in hooks")
	require.EqualValues(t, 43, describeQueue(t, n, "hooks").GetCounts().GetDead())
}

func TestChange_passesOnWhatWasEntered(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "a", 2)
	fill(t, n, "b", 1)
	b := n.Browser()
	for _, step := range []struct{ action, field, value, result string }{
		{"priority", "priority", "1", "Reprioritised 2 tasks in a"},
		{"delay", "delay", "2 h", "Delayed 2 tasks in a"},
		{"run", "rate", "", "Expedited 2 tasks in a"},
		{"move", "to", "b", "Moved 2 tasks from a to b"},
	} {
		answerEntry(b, b.Get("tasks/change?queue=a&select=all&action="+step.action), step.field, step.value)
		awaitText(t, b, "queues", step.result)
	}
}

func TestTask_saysWhyItWaitsAndCanBeRunAndCancelled(t *testing.T) {
	n := consoletest.Start(t)
	id := failTasks(t, n, "mail", &v1.TaskSpec{Kind: "send"}, 1, false, func(int) string { return "mailbox is full" })[0]
	b := n.Browser()
	awaitText(t, b, "dead?state=retrying", "1 retrying task, one error")
	p := b.Get("task?queue=mail&id=" + id)
	require.Regexp(t, `Retrying Failed once. The next attempt is due in \d+ min, at (\w+ )?[\d:]+; 24 are left`, p.Text())
	require.Contains(t, p.Text(), "worker-1 mailbox is full")

	b.Submit("queue/pause?queue=mail")
	b.Submit(linkTo(t, p, "Run now"))
	p = awaitText(t, b, "task?queue=mail&id="+id, "Ready Failed once. It will not start unless something changes.")
	require.Contains(t, p.Text(), "switchyard queue resume mail")
	require.Contains(t, b.Submit(linkTo(t, p, "Cancel")).Text(), "Cancelled It was added at")
}

func TestNewTask_isAddedOnceAndCanBeCloned(t *testing.T) {
	n := consoletest.Start(t)
	b := n.Browser()
	form := b.Get("add")
	fields := []string{"queue", "mail", "kind", "send", "format", "json", "headers", "a=1\r\nb=x=y", "priority", "2"}
	wrong := answerEntry(b, form, append(fields, "payload", "{oops")...)
	require.Equal(t, http.StatusUnprocessableEntity, wrong.StatusCode)
	require.Contains(t, wrong.Text(), "{oops", "what was typed stays")

	p := answerEntry(b, wrong, append(fields, "payload", "{\r\n\"to\": 1}")...)
	got, err := n.Tasks.GetTask(t.Context(), &v1.GetTaskRequest{Queue: "mail", Id: p.Request.URL.Query().Get("id")})
	require.NoError(t, err)
	require.Equal(t, "{\n\"to\": 1}", string(got.GetTask().GetPayload()))
	require.Equal(t, map[string]string{"a": "1", "b": "x=y"}, got.GetTask().GetHeaders())
	require.EqualValues(t, 2, got.GetTask().GetPriority())
	require.Contains(t, answerEntry(b, form, append(fields, "payload", "2")...).Text(), "this form was already submitted")
	require.Contains(t, b.Submit("add", append(fields, "payload", "2", "id", got.GetTask().GetId())...).Text(), "nothing was added")
	require.Contains(t, b.Get(linkTo(t, p, "Clone and edit")).Text(), "a=1 b=x=y")
}

func TestTasks_showAndOfferOnlyWhatTheRightsAllow(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	task := "?queue=hooks&id=" + twoErrors(t, n)[0]
	fill(t, n, "secret", 1)
	b := n.SignIn(n.Key("reader", access.Read, "hooks").GetSecret())
	for _, path := range []string{"tasks", "tasks?queue=hooks", "task" + task, "dead", "workers", "schedules", "kinds"} {
		p := b.Get(path)
		require.Equal(t, http.StatusOK, p.StatusCode, path)
		require.NotRegexp(t, `4111|acme|secret|Redrive|Cancel|End polls|New schedule|Add a task`, p.Text(), path)
	}
	for _, path := range []string{"tasks?queue=secret", "tasks?header=tenant%3Dacme", "dead?queue=secret", "workers?queue=secret", "cluster", "access", "key/new", "add"} {
		require.Equal(t, http.StatusForbidden, b.Get(path).StatusCode, path)
	}
	for _, path := range []string{"task/redrive" + task, "task/cancel" + task, "tasks/change?queue=hooks&select=all&action=redrive", "operation/stop" + task, "cluster/rebalancing"} {
		require.Equal(t, http.StatusForbidden, b.Submit(path).StatusCode, path)
	}
	require.EqualValues(t, 45, describeQueue(t, n, "hooks").GetCounts().GetDead())

	root := n.SignIn(consoletest.RootKey)
	require.Contains(t, root.Get("task"+task).Text(), "4111")
	root.Submit("task/redrive" + task)
	require.Contains(t, root.Get("access").Text(), "Redrive tasks in hooks")
}

func TestTasks_cannotBringMarkupOrTurnTheText(t *testing.T) {
	const hostile = "\"'><img src=x>\u202e\x1b"
	n := consoletest.Start(t)
	like := &v1.TaskSpec{Kind: "<img src=x>", Payload: []byte(hostile), Headers: map[string]string{"<img src=x>": hostile}}
	id := failTasks(t, n, "mail", like, 1, true, func(int) string { return hostile })[0]
	for _, path := range []string{"tasks?queue=mail", "dead", "task?queue=mail&id=" + id, "task/cancel?queue=mail&id=" + id} {
		p := awaitText(t, n.Browser(), path, "<img src=x>")
		require.NotRegexp(t, "<img|\u202e|\x1b", p.HTML, path)
	}
}
