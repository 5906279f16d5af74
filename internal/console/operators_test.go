package console_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
)

var anHour = durationpb.New(time.Hour)

func TestSchedules_areCreatedRunPausedAndDeleted(t *testing.T) {
	n := consoletest.Start(t)
	b := n.Browser()
	fields := []string{"name", "nightly", "queue", "reports", "kind", "build", "when", "30 2 * * *", "zone", "Asia/Tokyo"}
	p := b.Submit("schedule/new", fields...)
	require.Contains(t, p.Text(), "nightly build in reports Every day at 02:30 30 2 * * * Asia/Tokyo")
	require.Contains(t, b.Submit("schedule/new", fields...).Text(), "already has a schedule with this name")

	require.Contains(t, b.Submit(linkTo(t, p, "Pause")).Text(), "paused")
	b.Submit(linkTo(t, p, "Run now"))
	awaitText(t, b, "schedules", "Ready Run now")
	require.NotContains(t, b.Submit(linkTo(t, b.Get("schedules"), "Resume")).Text(), "paused")
	require.Contains(t, b.Submit(linkTo(t, p, "Delete"), "confirm", "nightly").Text(), "There is none.")

	p = b.Submit("schedule/new", "name", "often", "queue", "reports", "kind", "build", "when", "5m")
	require.Contains(t, p.Text(), "Every 5 min")
	require.Contains(t, p.HTML, `class="f many"`)
}

func TestWorkers_showWhatTheyHold(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "mail", 1)
	polled, err := n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "mail", Identity: "mail-01:77", LeaseTime: anHour})
	require.NoError(t, err)
	b := n.Browser()
	p := b.Get("workers")
	require.Contains(t, p.Text(), "1 worker, with 1 task in hand.")
	require.Contains(t, b.Get(p.Find(`class="tog" href="/console/([^"]*)"`)).Text(), polled.GetTasks()[0].GetId())
	require.Contains(t, b.Get("workers?name=render&skip=-5").Text(), "No worker matches.")

	b.Submit(linkTo(t, p, "End polls"))
	_, err = n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "mail", Identity: "mail-01:77", Wait: durationpb.New(0)})
	require.Error(t, err)
}

func TestCluster_ofOneNodeShowsItsBuckets(t *testing.T) {
	p := consoletest.Start(t).Browser().Get("cluster")
	require.Contains(t, p.Text(), "All 16 buckets can be read and written.")
	require.Contains(t, p.HTML, "has 16 buckets")
}

func TestKeys_areShownOnceAndCanBeRevoked(t *testing.T) {
	n := consoletest.Start(t)
	anybody := n.Browser()
	require.Equal(t, http.StatusUnprocessableEntity, anybody.Submit("key/new", "name", "weak", "namespace", "default", "read", "on").StatusCode)
	secret := `<code>(swyd_[^<]*)</code>`
	b := n.SignIn(anybody.Submit("key/new", "name", "boss", "namespace", "default", "admin", "on").Find(secret))

	made := b.Submit("key/new", "name", "mailer", "namespace", "default", "queues", "mail-*, news", "read", "on", "valid", "3 days")
	require.Contains(t, made.Text(), "default mail-*, news no no yes no no no no")
	mailer := n.SignIn(made.Find(secret))
	require.NotContains(t, b.Get("access?log=1").HTML, made.Find(secret))
	require.Contains(t, b.Get("access").Text(), "boss creates the key mailer")

	require.Contains(t, b.Submit(linkTo(t, made, "Revoke")).Text(), "Revoked the key.")
	awaitText(t, mailer, "tasks", "Sign in")
}
