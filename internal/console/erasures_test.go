package console_test

import (
	"html"
	"net/http"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
)

// hiddenFields returns the names and values of the hidden fields in the form that posts to a path.
func hiddenFields(t *testing.T, p *consoletest.Page, path string) (pairs []string) {
	t.Helper()
	form := regexp.MustCompile(`(?s)method="post" action="/console/` + path + `".*?</form>`).FindString(p.HTML)
	require.NotEmpty(t, form, p.Text())
	for _, m := range regexp.MustCompile(`type="hidden" name="([^"]*)" value="([^"]*)"`).FindAllStringSubmatch(form, -1) {
		pairs = append(pairs, m[1], html.UnescapeString(m[2]))
	}
	return pairs
}

func TestErase_leadsFromASearchToAnErasureAndRecordsNoFilter(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t, consoletest.Protected(t))
	const tenant = `<i>initech</i>`
	_, err := n.Tasks.AddTasks(t.Context(), &v1.AddTasksRequest{Queue: "mail", Tasks: []*v1.TaskSpec{
		{Kind: "send", FairnessKey: tenant},
		{Kind: "send", FairnessKey: tenant, Payload: envelope.Marshal([]string{envelope.Offload}, []byte("<i>object"), nil)},
		{Kind: "send", FairnessKey: "globex"},
	}})
	require.NoError(t, err)
	b := n.SignIn(n.Key("ann", access.Admin).GetSecret())

	form := b.Post("erase", hiddenFields(t, b.Get("tasks?fairness-key="+tenant), "erase")...)
	require.Equal(t, tenant, form.Find(`name="fairness-key" value="([^"]*)"`))
	preview := b.Submit("erase/preview", "fairness-key", tenant, "added-after", "1d")
	for preview.Find(`<h1>([^<]*)`) == "Counting the tasks" {
		preview = b.Post("erase/preview", hiddenFields(t, preview, "erase/preview")...)
	}
	require.Contains(t, preview.Text(), "Erase 2 tasks?")
	require.Contains(t, preview.Text(), "cannot reach an application's outbox")
	require.NotContains(t, preview.HTML, "<i>initech")
	require.NotRegexp(t, `(href|action|data-stream)="[^"]*initech`, form.HTML+preview.HTML)

	answer := hiddenFields(t, preview, "erase/start")
	require.Contains(t, b.Post("erase/start", append(answer, "confirm", "no")...).Text(), "Nothing was changed")
	require.Contains(t, b.Post("erase/start", append(answer, "confirm", "default", "key", "k")...).Text(), "another selection")
	started := b.Post("erase/start", append(answer, "confirm", "default")...)
	id := started.Request.URL.Query().Get("id")
	done := awaitText(t, b, "erasure?id="+id, "No file of any member")
	require.Contains(t, done.Text(), "Erased 2 tasks")
	require.Contains(t, done.Text(), "<i>object")
	require.NotContains(t, done.HTML, "<i>object")
	require.Contains(t, b.Submit("erasure/stop?id="+id).Text(), "had already ended")
	require.Contains(t, b.Get("erasures").Text(), id+" done 2 1 ann")
	require.Contains(t, b.Get("tasks").Text(), "globex")

	log := b.Get("access?log=1").Text()
	require.Contains(t, log, done.Find(`Digest</dt><dd class="mono">(?:<bdi>)?(\w{64})`)[:64])
	require.NotContains(t, log+done.HTML+b.Get("tasks").HTML, "initech")
}

func TestErase_neverSelectsMoreThanWasMeant(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	added, err := n.Tasks.AddTasks(t.Context(), &v1.AddTasksRequest{Queue: "mail", Tasks: []*v1.TaskSpec{{Kind: "send"}}})
	require.NoError(t, err)
	b := n.Browser()
	for problem, fields := range map[string][]string{
		"at least one field": {"queues", "mail"},
		"only spaces":        {"kinds", "send", "fairness-key", " "},
		"has no value":       {"headers", "tenant="},
		"mial":               {"kinds", "send", "queues", "mial"},
		"try an age":         {"added-before", "long ago"},
	} {
		p := b.Submit("erase/preview", fields...)
		require.Equal(t, http.StatusUnprocessableEntity, p.StatusCode, problem)
		require.Contains(t, p.Text(), problem)
	}
	require.Contains(t, b.Submit("erase/start", "kinds", "send", "confirm", "default").Text(), "needs a preview")
	require.Equal(t, http.StatusForbidden, b.Post("erase/preview", "kinds", "send").StatusCode)
	require.NotContains(t, b.Get("tasks?kind=send&text=send").HTML, `action="/console/erase"`, "no filter has a text")
	require.Contains(t, b.Get("erasures").Text(), "There are no erasures")

	id := added.GetResults()[0].GetId()
	require.Subset(t, hiddenFields(t, b.Get("task?queue=mail&id="+id), "erase"), []string{"ids", id, "queues", "mail"})
}

func TestErase_needsTheRightToManageAllQueues(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t, consoletest.Protected(t))
	b := n.SignIn(n.Key("mailer", access.Read|access.Manage, "mail").GetSecret())
	for _, p := range []*consoletest.Page{b.Get("erase"), b.Get("erasures"), b.Submit("erase/preview", "fairness-key", "initech")} {
		require.Equal(t, http.StatusForbidden, p.StatusCode)
		require.Contains(t, p.Text(), "on all queues")
	}
	require.NotContains(t, b.Get("tasks").HTML, "/console/eras")
	log := n.SignIn(n.Key("ann", access.Admin).GetSecret()).Get("access?log=1").Text()
	require.Contains(t, log, "erase/preview")
	require.NotContains(t, log, "initech")
}
