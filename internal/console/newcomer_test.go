package console_test

import (
	"fmt"
	"net/http"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
)

func TestChange_showsASlipInPlace(t *testing.T) {
	n := consoletest.Start(t)
	ids := twoErrors(t, n)
	b := n.Browser()
	p := b.Get("tasks/change?queue=hooks&state=dead&action=redrive")
	require.Equal(t, "/console/tasks?queue=hooks&state=dead", p.Request.URL.RequestURI())
	require.Contains(t, p.Text(), "Select some tasks first")

	p = answerEntry(b, b.Get("tasks/change?action=move&task="+ids[0]+"+hooks"), "to", "typo")
	require.Equal(t, http.StatusUnprocessableEntity, p.StatusCode)
	fill(t, n, "mail", 1)
	answerEntry(b, p, "to", "mail")
	awaitText(t, b, "queues", "Follow them in mail")
}

func TestDead_namesTheErrorAndKeepsItsFilter(t *testing.T) {
	n := consoletest.Start(t)
	failTasks(t, n, "hooks", &v1.TaskSpec{Kind: "deliver"}, 20, true, func(i int) string {
		return fmt.Sprintf("post https://partner.example/orders/%d failed", 1000+i)
	})
	const list = "dead?error=post&queue=hooks"
	b := n.Browser()
	p := awaitText(t, b, list, "20 dead tasks")
	require.Contains(t, p.Text(), "https://partner.example/… 20")
	awaitText(t, b, linkTo(t, p, "View tasks"), "errors such as")

	trial := awaitText(t, b, linkTo(t, p, "Redrive ten"), "Redrive 10 tasks")
	require.Contains(t, trial.Text(), "Errors such as post <address> failed")
	require.Equal(t, "/console/"+list, answerEntry(b, trial).Request.URL.RequestURI())
	awaitText(t, b, list, "Any that fail again are listed as")
	awaitText(t, b, "schedules", "State dead, error has post, errors such as post <address> failed")
	marked := b.Submit(p.Find(`action="/console/(dead/mark[^"]*)"`), "mark", "resolve")
	require.Equal(t, "/console/"+list, marked.Request.URL.RequestURI())
}

func TestFreshServer_followsTheFirstQueueUnlessItHasRealWork(t *testing.T) {
	n := consoletest.Start(t)
	b := n.Browser()
	answerEntry(b, b.Get("add"), "queue", "hello") // It needs no kind.
	awaitText(t, b, "start", " work hello ")
	fill(t, n, "hello", 20)
	awaitText(t, b, "start", " work thumbnails ")

	b.Submit("queue/new", "name", "weekly", "time_to_live", "7d")
	require.Equal(t, 7*24*time.Hour, describeQueue(t, n, "weekly").GetSettings().GetTimeToLive().AsDuration())

	p := answerEntry(b, b.Get("key/new"), "name", "first", "namespace", "*", "admin", "on", "operate", "on", "read", "on")
	require.Equal(t, http.StatusOK, p.StatusCode, p.Text())
	require.NotContains(t, p.Text(), "needs a look")
}

func TestDead_leadsFromAValueToItsTasks(t *testing.T) {
	n := consoletest.Start(t)
	failTasks(t, n, "hooks", &v1.TaskSpec{Kind: "deliver"}, 30, true, func(i int) string {
		host := []string{"shop.example/", "shop.example.au/", "other.example?page="}[i%3]
		return fmt.Sprintf(`Post "https://%s%d": gave up after %d tries`, host, i, []int{5, 55}[i%2])
	})
	b := n.Browser()
	p := awaitText(t, b, "dead", "30 dead tasks")
	require.Contains(t, p.Text(), " https://shop.example/… 10")
	for value, want := range map[string]string{"https://shop.example/…": "10 match", "https://other.example?…": "10 match", "5": "15 match"} {
		path := p.Find(`href="/console/([^"]*)">(?:<bdi>)?` + regexp.QuoteMeta(value) + `<`)
		require.NotEmpty(t, path, value)
		awaitText(t, b, path, want)
	}
}
