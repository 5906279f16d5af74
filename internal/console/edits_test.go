package console_test

import (
	"html"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
)

const sentBefore = "This form was already submitted, so nothing was changed."

var fieldPattern = regexp.MustCompile(`<input [^>]*?name="([^"]*)" value="([^"]*)"|<textarea [^>]*?name="([^"]*)"[^>]*>\n([^<]*)<|<select [^>]*?name="([^"]*)">.*?value="([^"]*)" selected`)

// edit sends the form of a page as a browser would, with some fields replaced.
func edit(b *consoletest.Browser, p *consoletest.Page, typed map[string]string) *consoletest.Page {
	_, form, _ := strings.Cut(p.HTML, `<form class="fields`)
	form, _, _ = strings.Cut(form, "</form>")
	fields := map[string]string{}
	for _, m := range fieldPattern.FindAllStringSubmatch(form, -1) {
		fields[m[1]+m[3]+m[5]] = strings.NewReplacer("\r\n", "\r\n", "\n", "\r\n").Replace(html.UnescapeString(m[2] + m[4] + m[6]))
	}
	maps.Copy(fields, typed)
	var pairs []string
	for name, value := range fields {
		pairs = append(pairs, name, value)
	}
	return b.Post(strings.TrimPrefix(p.Request.URL.RequestURI(), "/console/"), pairs...)
}

func TestSchedule_editKeepsWhatOthersHaveChanged(t *testing.T) {
	n := consoletest.Start(t)
	b := n.Browser()
	b.Submit("schedule/new", "name", "leap", "queue", "reports", "kind", "build", "when", "0 0 29 2 *", "payload", "a\r\nb")
	spec := func() *v1.ScheduleSpec {
		got, err := v1.NewScheduleServiceClient(n.Conn).GetSchedule(t.Context(), &v1.GetScheduleRequest{Queue: "reports", Name: "leap"})
		require.NoError(t, err)
		return got.GetSchedule().GetSpec()
	}
	const path = "schedule/edit?queue=reports&name=leap"
	first, second, third, fourth := b.Get(path), b.Get(path), b.Get(path), b.Get(path)
	require.Contains(t, edit(b, first, map[string]string{"zone": "Asia/Tokyo", "payload": "theirs"}).Text(), "Saved")

	// A form that comes back with an error still knows what it has shown at first.
	wrong := edit(b, second, map[string]string{"jitter": "a bit", "kind": "print"})
	require.Contains(t, edit(b, wrong, map[string]string{"jitter": ""}).Text(), "Saved")
	s := spec()
	require.Equal(t, []string{"Asia/Tokyo", "theirs", "print"}, []string{s.GetTimeZone(), string(s.GetTask().GetPayload()), s.GetTask().GetKind()})

	require.Contains(t, edit(b, fourth, map[string]string{"when": "1000h"}).Text(), "“Time zone” now has “Asia/Tokyo”")
	refused := edit(b, third, map[string]string{"payload": "mine"})
	require.Contains(t, refused.Text(), "“Payload” now has “theirs”")
	require.Equal(t, "theirs", string(spec().GetTask().GetPayload()))
	require.Contains(t, edit(b, refused, nil).Text(), "Saved")
	s = spec()
	require.Equal(t, []string{"Asia/Tokyo", "mine", "print"}, []string{s.GetTimeZone(), string(s.GetTask().GetPayload()), s.GetTask().GetKind()})
}

func TestSettings_showAConflictBeforeTheyOverwrite(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "mail", 1)
	b := n.Browser()
	first, second := b.Get("queue/settings?queue=mail"), b.Get("queue/settings?queue=mail")
	edit(b, first, map[string]string{"concurrency": "4", "max_attempts": "3"})
	refused := edit(b, second, map[string]string{"concurrency": "9"})
	require.Contains(t, refused.Text(), "Concurrency limit is now 4.")
	require.EqualValues(t, 4, describeQueue(t, n, "mail").GetQueue().GetConfig().GetConcurrency())
	require.Contains(t, edit(b, refused, nil).Text(), "Concurrency limit: 4 → 9.")
	require.EqualValues(t, 3, describeQueue(t, n, "mail").GetQueue().GetConfig().GetMaxAttempts())
}

func TestSettings_warnOfThoseWithoutEffect(t *testing.T) {
	const warning = "Warning: retry.initial_backoff is cut to 1h"
	b := consoletest.Start(t).Browser()
	created := edit(b, b.Get("queue/new"), map[string]string{"name": "mail", "retry.initial_backoff": "2h"})
	require.Contains(t, created.Text(), "Created mail. "+warning)
	require.Contains(t, b.Get("queue?queue=mail").Text(), warning)
	require.Contains(t, edit(b, b.Get("queue/settings?queue=mail"), map[string]string{"concurrency": "4"}).Text(), "→ 4. "+warning)
}

func TestForms_withoutAQuestionMakeTheirChangeOnce(t *testing.T) {
	n := consoletest.Start(t)
	b := n.Browser()
	create := b.Get("queue/new")
	require.Contains(t, edit(b, create, map[string]string{"name": "mail"}).Text(), "Created mail.")
	require.Contains(t, edit(b, create, map[string]string{"name": "mail"}).Text(), sentBefore)

	settings := b.Get("queue/settings?queue=mail")
	edit(b, settings, map[string]string{"concurrency": "4"})
	edit(b, b.Get("queue/settings?queue=mail"), map[string]string{"concurrency": ""})
	require.Contains(t, edit(b, settings, map[string]string{"concurrency": "4"}).Text(), sentBefore)
	require.Nil(t, describeQueue(t, n, "mail").GetQueue().GetConfig().Concurrency)

	// Buttons come with refreshes too, and those of the next page must work again.
	failTasks(t, n, "hooks", &v1.TaskSpec{Kind: "send"}, 1, true, gone)
	for range 2 {
		p := awaitText(t, b, "dead", "Ignore")
		mark := p.Find(`action="/console/(dead/mark[^"]*)"`)
		token := (&consoletest.Page{HTML: eventWith(t, b.Watch(p), "dead/mark")}).Find(`name="csrf" value="([^"]*)"`)
		require.Contains(t, b.Post(mark, "csrf", token, "mark", "ignore").Text(), "until you reopen it")
		b.Submit(mark, "mark", "reopen")
		require.Contains(t, b.Post(mark, "csrf", token, "mark", "ignore").Text(), sentBefore)
		require.Equal(t, http.StatusBadRequest, b.Post(mark, "csrf", token, "mark", "resolve").StatusCode)
	}
}

func TestClone_keepsThePayloadItsFormatAndTheWeight(t *testing.T) {
	n := consoletest.Start(t)
	b := n.Browser()
	for format, payloads := range map[v1.PayloadFormat][]string{
		v1.PayloadFormat_PAYLOAD_FORMAT_UNSPECIFIED: {"hi", "{}", "\xff", ""},
		v1.PayloadFormat_PAYLOAD_FORMAT_TEXT:        {"\na\nb\n", "a\r\nb", "a\u200d\u200f", "12"},
		v1.PayloadFormat_PAYLOAD_FORMAT_JSON:        {"[1]", "\"\u200f\""},
	} {
		for _, payload := range payloads {
			like := &v1.TaskSpec{Kind: "send", Payload: []byte(payload), PayloadFormat: format.Enum(), FairnessKey: "acme", FairnessWeight: 2.5}
			added, err := n.Tasks.AddTasks(t.Context(), &v1.AddTasksRequest{Queue: "mail", Tasks: []*v1.TaskSpec{like}})
			require.NoError(t, err)
			p := edit(b, b.Get("add?queue=mail&clone="+added.GetResults()[0].GetId()), nil)
			got, err := n.Tasks.GetTask(t.Context(), &v1.GetTaskRequest{Queue: "mail", Id: p.Request.URL.Query().Get("id")})
			require.NoError(t, err, p.Text())
			copied := got.GetTask()
			require.Equal(t, []any{payload, format, float32(2.5)}, []any{string(copied.GetPayload()), copied.GetPayloadFormat(), copied.GetFairnessWeight()})
		}
	}
}

func TestAudit_namesWhatAChangeIsAbout(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	b := n.SignIn(n.Key("ann", access.Read|access.Add).GetSecret())
	id := b.Submit("add", "queue", "mail", "kind", "send", "payload", "secret", "headers", "a=secret").Request.URL.Query().Get("id")
	b.Submit("queue/purge?queue=mail")
	b.Post("queue/pause?ns=shop&queue=orders")
	log, err := n.Keys.ListAuditEvents(t.Context(), &v1.ListAuditEventsRequest{})
	require.NoError(t, err)
	requests := map[string]string{}
	for _, e := range log.GetEvents() {
		requests[e.GetMethod()] = e.GetRequest()
	}
	require.JSONEq(t, `{"namespace":"default","queue":"mail","tasks":[{"id":"`+id+`","kind":"send"}]}`, requests["AddTasks"])
	require.JSONEq(t, `{"namespace":"default","queue":"mail"}`, requests["POST /console/queue/purge"])
	require.JSONEq(t, `{"namespace":"shop","queue":"orders"}`, requests["POST /console/queue/pause"])
}

func TestAddresses_areRefusedIfAPartCannotBeRead(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	fill(t, n, "mail", 2)
	b := n.SignIn(consoletest.RootKey)
	const path = "tasks/change?queue=mail&select=all&action=cancel&kind="
	for _, kind := range []string{"a;b", "100%"} {
		for _, p := range []*consoletest.Page{b.Get(path + kind), b.Submit(path+kind, "confirm", "mail"), n.Browser().Get(path + kind)} {
			require.Equal(t, http.StatusBadRequest, p.StatusCode)
			require.NotContains(t, p.HTML, "cancel", "nothing leads to the change without its condition")
		}
		awaitText(t, b, path+url.QueryEscape(kind), "Cancel 0 tasks")
	}
}
