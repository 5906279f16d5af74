package console_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
)

// fill adds empty tasks to a queue.
func fill(t testing.TB, n *consoletest.Node, queue string, tasks int) {
	t.Helper()
	req := &v1.AddTasksRequest{Queue: queue}
	for range tasks {
		req.Tasks = append(req.Tasks, &v1.TaskSpec{Kind: "job"})
	}
	added, err := n.Tasks.AddTasks(t.Context(), req)
	require.NoError(t, err)
	require.Nil(t, added.GetResults()[0].GetError())
}

func describeQueue(t testing.TB, n *consoletest.Node, queue string) *v1.DescribeQueueResponse {
	t.Helper()
	d, err := n.Queues.DescribeQueue(t.Context(), &v1.DescribeQueueRequest{Queue: queue})
	require.NoError(t, err)
	return d
}

func TestPurge_wantsTheNameTyped(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	fill(t, n, "mail", 3)
	b := n.SignIn(consoletest.RootKey)
	require.Contains(t, b.Get("queues").Text(), "mail No workers")
	require.Contains(t, b.Get("queue/purge?queue=mail").Text(), "Purge 3 tasks")

	require.Equal(t, http.StatusUnprocessableEntity, b.Submit("queue/purge?queue=mail", "confirm", "male").StatusCode)
	require.EqualValues(t, 3, describeQueue(t, n, "mail").GetCounts().GetReady())

	require.Contains(t, b.Submit("queue/purge?queue=mail", "confirm", "mail").Text(), "Purged 3 tasks from mail.")
	require.Zero(t, describeQueue(t, n, "mail").GetCounts().GetReady())
	require.NotContains(t, b.Get("queues").Text(), "Purged", "a notice is shown once")
}

// workOff takes one task and completes it, or makes it dead with an error.
func workOff(t testing.TB, n *consoletest.Node, queue, failure string) {
	t.Helper()
	polled, err := n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: queue, Identity: "worker", MaxTasks: 1, Wait: durationpb.New(10 * time.Second)})
	require.NoError(t, err)
	token := polled.GetTasks()[0].GetLeaseToken()
	if failure == "" {
		_, err = n.Tasks.CompleteTasks(t.Context(), &v1.CompleteTasksRequest{Queue: queue, LeaseTokens: [][]byte{token}})
	} else {
		_, err = n.Tasks.FailTasks(t.Context(), &v1.FailTasksRequest{Queue: queue, Failures: []*v1.FailTasksRequest_Failure{{LeaseToken: token, Error: failure, NotRetryable: true}}})
	}
	require.NoError(t, err)
}

func TestQueue_isCreatedChangedPausedAndDeleted(t *testing.T) {
	n := consoletest.Start(t)
	b := n.Browser()
	wrong := b.Submit("queue/new", "name", "mail", "lease_time", "soon", "rate_limit", "7")
	require.Contains(t, wrong.Text(), `Lease time must be a duration such as 30s, 1h30m or 7d, not "soon"`)
	require.Equal(t, "7", wrong.Find(`name="rate_limit" value="([^"]*)"`), "what was typed stays")
	require.Equal(t, http.StatusUnprocessableEntity, b.Submit("queue/new", "name", "no spaces").StatusCode)

	made := b.Submit("queue/new", "name", "mail", "lease_time", "5 min", "rate_limit", "0", "retry.max_backoff", "10m", "max_attempts", "3").Text()
	for _, want := range []string{"Created mail.", "Lease time 5 min", "Rate limit 0/s", "up to 10 min", "Attempts 3"} {
		require.Contains(t, made, want)
	}
	require.Equal(t, "5m", b.Get("queue/settings?queue=mail").Find(`name="lease_time" value="([^"]*)"`))

	// The form was opened when there were 25 attempts, and leaves them alone.
	changed := b.Submit("queue/settings?queue=mail", "was.rate_limit", "0", "rate_limit", "", "was.max_attempts", "25", "max_attempts", "25", "concurrency", "4")
	require.Contains(t, changed.Text(), "Rate limit: 0 → none. Concurrency limit: none → 4.")
	require.Contains(t, b.Submit("queue/settings?queue=mail").Text(), "Nothing was changed.")
	config := describeQueue(t, n, "mail").GetQueue().GetConfig()
	require.Nil(t, config.RateLimit)
	require.EqualValues(t, 4, config.GetConcurrency())
	require.EqualValues(t, 3, config.GetMaxAttempts())
	require.Equal(t, 5*time.Minute, config.GetLeaseTime().AsDuration())

	b.Submit("queue/pause?queue=mail")
	require.Contains(t, b.Get("queues?show=paused").Text(), "mail Paused")
	b.Submit("queue/resume?queue=mail")
	require.Contains(t, b.Get("queues?show=paused").Text(), "No queue matches.")

	fill(t, n, "mail", 2)
	require.Contains(t, b.Submit("queue/delete?queue=mail").Text(), "Delete the queue and 2 tasks")
	require.Contains(t, b.Submit("queue/delete?queue=mail", "confirm", "mail").Text(), "Deleted mail.")
	require.Equal(t, http.StatusNotFound, b.Get("queue?queue=mail").StatusCode)
}

func TestQueue_deletionCountsTheTasksOnTheirWayToAFullQueue(t *testing.T) {
	n := consoletest.Start(t)
	_, err := n.Queues.CreateQueue(t.Context(), &v1.CreateQueueRequest{Queue: "full", Config: &v1.QueueConfig{MaxLength: 1}})
	require.NoError(t, err)
	fill(t, n, "full", 1)
	fill(t, n, "mail", 3)
	_, err = n.Queues.UpdateTasks(t.Context(), &v1.UpdateTasksRequest{Queue: "mail", All: true, Action: v1.TaskAction_TASK_ACTION_MOVE, ToQueue: "full"})
	require.NoError(t, err)

	// The two counts are not read at the same moment, so the page is right only once the tasks have left.
	p := awaitText(t, n.Browser(), "queue/delete?queue=mail", "Ready 0 Delayed 0 Retrying 0 Leased 0 Dead 0 On their way to full 3")
	require.Contains(t, p.Text(), "Delete the queue and 3 tasks")
}

func TestQueues_areFoundSortedAndPaged(t *testing.T) {
	n := consoletest.Start(t)
	for i := range 53 {
		fill(t, n, fmt.Sprintf("q%02d", i), i+1)
	}
	b := n.Browser()
	require.Contains(t, b.Get("queues").Text(), "the 50 that need attention most")
	found := b.Get("queues?name=q5&sort=ready").Text()
	require.Regexp(t, `q52 .* 53 .* q51 .* 52 .* q50 .* 51 .* Together 156 .* 3 queues`, found)
	second := b.Get(b.Get("queues?all=1").Find(`href="/console/([^"]*)">Next`)).Text()
	require.Regexp(t, `Workers q50 .* q51 .* q52 `, second)
}

func TestPages_stayInTheirNamespace(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "mail", 1)
	b := n.Browser()
	p := b.Submit("queue/new?ns=shop", "name", "orders")
	require.Equal(t, "queue/pause?ns=shop&queue=orders", p.Find(`href="/console/(queue/pause[^"]*)"`))
	require.NotContains(t, b.Get("?ns=shop").Text(), "mail")
	require.NotContains(t, b.Get("").Text(), "orders")
}
