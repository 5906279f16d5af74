package console_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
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
	require.Contains(t, b.Submit(linkTo(t, b.Get(linkTo(t, p, "Edit")), "Delete"), "confirm", "nightly").Text(), "There are no schedules.")

	p = b.Submit("schedule/new", "name", "often", "queue", "reports", "kind", "build", "when", "5m")
	require.Contains(t, p.Text(), "Every 5 min")
	require.Contains(t, p.Text(), "1 schedule, 288 fires in the next 24 hours.")
	require.Contains(t, p.HTML, `class="f many"`)
}

func TestSchedule_editChangesOnlyWhatWasTyped(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	schedules := v1.NewScheduleServiceClient(n.Conn)
	put, err := schedules.PutSchedule(t.Context(), &v1.PutScheduleRequest{Queue: "reports", Name: "nightly", Spec: &v1.ScheduleSpec{
		Cron: "30 2 * * *", TimeZone: "Asia/Tokyo", Missed: v1.ScheduleSpec_MISSED_SKIP, Jitter: anHour,
		Task: &v1.TaskSpec{Kind: "build", Payload: []byte("a\nb"), Headers: map[string]string{"tenant": "acme"}, Priority: 1},
	}})
	require.NoError(t, err)
	const path = "schedule/edit?queue=reports&name=nightly"
	fields := func(when string) []string {
		return []string{"when", when, "zone", "Asia/Tokyo", "kind", "build", "jitter", "1h", "payload", "a\r\nb", "format", "bytes", "overlap", "OVERLAP_ALLOW"}
	}

	// Somebody who cannot see the payload would save the schedule without it.
	blind := n.SignIn(n.Key("blind", access.Read|access.Manage).GetSecret())
	require.NotContains(t, blind.Get("schedules").Text(), "Edit")
	require.Equal(t, http.StatusForbidden, blind.Submit(path, fields("1h")...).StatusCode)

	b := n.SignIn(consoletest.RootKey)
	require.Equal(t, "1h", b.Get(path).Find(`name="jitter" value="([^"]*)"`))
	require.Equal(t, http.StatusUnprocessableEntity, b.Submit(path, fields("now and then")...).StatusCode)
	require.Contains(t, b.Submit(path, fields("6h")...).Text(), "Saved nightly.")
	got, err := schedules.GetSchedule(t.Context(), &v1.GetScheduleRequest{Queue: "reports", Name: "nightly"})
	require.NoError(t, err)
	want := put.GetSchedule().GetSpec()
	want.Cron, want.TimeZone, want.Every = "", "", durationpb.New(6*time.Hour)
	require.True(t, proto.Equal(want, got.GetSchedule().GetSpec()), "%v", got)

	require.Contains(t, b.Get("access").Text(), "Set schedule nightly")
}

func TestWorkers_showTheirPlacesAndWhatTheyFinish(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "mail", 6)
	polled, err := n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "mail", Identity: "w", MaxTasks: 6, LeaseTime: anHour})
	require.NoError(t, err)
	require.Len(t, polled.GetTasks(), 6)
	_, err = n.Tasks.CompleteTasks(t.Context(), &v1.CompleteTasksRequest{Queue: "mail", LeaseTokens: [][]byte{polled.GetTasks()[0].GetLeaseToken()}})
	require.NoError(t, err)
	go func() {
		_, _ = n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "mail", Identity: "w", MaxTasks: 3, Wait: durationpb.New(time.Minute)})
	}()
	d, err := n.Queues.DescribeQueue(t.Context(), &v1.DescribeQueueRequest{Queue: "mail", IncludeWorkers: true})
	require.NoError(t, err)
	require.Positive(t, d.GetPollers()[0].GetLoad().GetFinishRate())
	b := n.Browser()
	awaitText(t, b, "workers", "5 of 8")
	p := b.Get("workers?open=mail+w")
	require.Equal(t, 3, strings.Count(p.HTML, `class="free"`))
	require.Equal(t, 3, strings.Count(p.HTML, `class="mono id"`))
	require.Equal(t, 5, strings.Count(b.Get(linkTo(t, p, "2 more")).HTML, `class="mono id"`))
}

func TestStore_isCheckedByOperatorsOnly(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	require.Equal(t, http.StatusForbidden, n.SignIn(n.Key("reader", access.Read).GetSecret()).Submit("cluster/check").StatusCode)
	b := n.SignIn(n.Key("operator", access.Operate).GetSecret())
	require.Regexp(t, `The store is healthy Checked the owners of 16 buckets.* Rows were not compared`, b.Submit("cluster/check").Text())
	require.Regexp(t, `The store is healthy Checked the owners and [1-9]\d* rows? of 16 buckets`, b.Submit("cluster/check", "rows", "on").Text())
}

func TestWorkers_showWhatTheyHold(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "mail", 1)
	polled, err := n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "mail", Identity: "mail-01:77", LeaseTime: anHour})
	require.NoError(t, err)
	b := n.Browser()
	p := b.Get("workers")
	require.Contains(t, p.Text(), "1 worker is polling and holds 1 task.")
	require.Contains(t, b.Get(p.Find(`class="tog" href="/console/([^"]*)"`)).Text(), polled.GetTasks()[0].GetId())
	require.Contains(t, b.Get("workers?name=render&skip=-5").Text(), "No matching workers.")

	b.Submit(linkTo(t, p, "End polls"))
	_, err = n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "mail", Identity: "mail-01:77", Wait: durationpb.New(0)})
	require.Error(t, err)
	require.Regexp(t, `Gone 0 .* mail-01:77 .* polls ended`, b.Get("workers").Text(), "it still holds a task")

	_, err = n.Tasks.CompleteTasks(t.Context(), &v1.CompleteTasksRequest{Queue: "mail", LeaseTokens: [][]byte{polled.GetTasks()[0].GetLeaseToken()}})
	require.NoError(t, err)
	require.Regexp(t, `Polling 0.*Gone 1 .* mail-01:77 .* polls ended`, b.Get("workers?show=gone").Text())
}

func TestWorkers_thatAreSilentAreMarkedAndTheirTasksCanBeTakenBack(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "mail", 2)
	_, err := n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "mail", Identity: "w", MaxTasks: 2, LeaseTime: anHour, HeartbeatSeconds: 1})
	require.NoError(t, err)
	b := n.Browser()
	awaitText(t, b, "workers?queue=mail", "1 silent worker of mail holds 2 tasks until")
	awaitText(t, b, "workers?queue=mail", "w silent")
	list := linkTo(t, b.Get("workers?queue=mail"), "List the tasks")
	require.Contains(t, b.Get(list).Text(), "Take back")
	require.Contains(t, b.Get(list).Text(), "Leased by w")
	workers := b.Get("workers?queue=mail")
	require.Contains(t, workers.Text(), "Polling or silent 1")
	awaitText(t, b, linkTo(t, workers, "Take back"), "Take back 2 tasks in mail?")
	awaitText(t, b, linkTo(t, awaitText(t, b, "queue?queue=mail", "Take back"), "Take back"), "Take back 2 tasks in mail?")

	task := b.Get(list).Find(`href="/console/(task\?[^"]*)"`)
	answerEntry(b, b.Get(linkTo(t, awaitText(t, b, task, "silent"), "Take back")))
	awaitText(t, b, task, "Took back 1 task in mail")
	require.EqualValues(t, 1, describeQueue(t, n, "mail").GetCounts().GetLeased())

	// The worker starts again under its old name. Its row must offer only what the dead process holds.
	_, err = n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "mail", Identity: "w", LeaseTime: anHour, HeartbeatSeconds: 1000})
	require.NoError(t, err)
	awaitText(t, b, linkTo(t, b.Get("workers?queue=mail"), "Take back"), "Take back 1 task in mail?")
}

func TestWorkers_theTasksOfASilentOneWithoutANameCanBeTakenBack(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "mail", 2)
	_, err := n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "mail", LeaseTime: anHour, HeartbeatSeconds: 1})
	require.NoError(t, err)
	_, err = n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "mail", Identity: "alive", LeaseTime: anHour, HeartbeatSeconds: 1000})
	require.NoError(t, err)
	b := n.Browser()
	const label = "Take back from all silent"
	awaitText(t, b, linkTo(t, awaitText(t, b, "workers?queue=mail", label), label), "Take back 1 task in mail?")
}

func TestCluster_ofOneNodeShowsItsBuckets(t *testing.T) {
	p := consoletest.Start(t).Browser().Get("cluster")
	require.Contains(t, p.Text(), "All 16 buckets can be read and written.")
	require.Contains(t, p.HTML, "has 16 buckets")
	require.Regexp(t, `Recent events .* started`, p.Text())
}

func TestKeys_areShownOnceAndCanBeRevoked(t *testing.T) {
	n := consoletest.Start(t)
	anybody := n.Browser()
	require.Equal(t, http.StatusUnprocessableEntity, anybody.Submit("key/new", "name", "weak", "namespace", "default", "read", "on").StatusCode)
	secret := `<code>(swyd_[^<]*)</code>`
	b := n.SignIn(anybody.Submit("key/new", "name", "boss", "namespace", "*", "admin", "on").Find(secret))

	made := b.Submit("key/new", "name", "mailer", "namespace", "default", "queues", "mail-*, news", "read", "on", "valid", "3 days")
	require.Contains(t, made.Text(), "default mail-*, news no no yes no no no no")
	mailer := n.SignIn(made.Find(secret))
	require.NotContains(t, b.Get("access?log=1").HTML, made.Find(secret))
	require.Contains(t, b.Get("access").Text(), "boss Create key mailer")

	require.Contains(t, b.Submit(linkTo(t, made, "Revoke")).Text(), "Revoked the key.")
	awaitText(t, mailer, "tasks", "Sign in")
}
