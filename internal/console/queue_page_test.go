package console_test

import (
	"net/http"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

const undoLink = `href="/console/(queue/undo[^"]*)"`

func TestQueue_saysWhoPausedAndChangedItAndUndoesTheChange(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	fill(t, n, "mail", 1)
	manager := n.SignIn(n.Key("<billing>", access.Read|access.Manage).GetSecret())
	reader := n.SignIn(n.Key("reader", access.Read).GetSecret())

	manager.Submit("queue/pause?queue=mail")
	_, err := n.Queues.PauseQueue(t.Context(), &v1.PauseQueueRequest{Queue: "mail"})
	require.NoError(t, err)
	for _, path := range []string{"", "queue?queue=mail"} {
		require.Regexp(t, `Paused by <billing> at (\w+ \w+ \w+ )?\d\d:\d\d\.`, reader.Get(path).Text(), "a second pause changes nothing")
	}
	manager.Submit("queue/resume?queue=mail")
	require.Empty(t, describeQueue(t, n, "mail").GetQueue().GetPausedBy())

	outdated := manager.Submit("queue/settings?queue=mail", "lease_time", "5m").Find(undoLink)
	undo := manager.Submit("queue/settings?queue=mail", "was.lease_time", "5m", "lease_time", "10m", "rate_limit", "7").Find(undoLink)
	seen := reader.Get("queue?queue=mail")
	require.Contains(t, seen.Text(), "Lease time 5 min → 10 min; Rate limit none → 7 by <billing>,")
	require.Empty(t, seen.Find(undoLink))
	require.Equal(t, http.StatusForbidden, reader.Submit(undo).StatusCode)
	require.Contains(t, manager.Submit(outdated).Text(), "changed again")

	require.Contains(t, manager.Get(undo).Text(), "Lease time 10 min → 5 min Rate limit 7 → none")
	require.Contains(t, manager.Submit(undo).Text(), "Undid the last change of mail.")
	config := describeQueue(t, n, "mail").GetQueue().GetConfig()
	require.True(t, proto.Equal(&v1.QueueConfig{LeaseTime: durationpb.New(5 * time.Minute)}, config), "%v", config)
}

func fillKey(t *testing.T, n *consoletest.Node, queue, key string, tasks int) {
	t.Helper()
	for ; tasks > 0; tasks -= 1000 {
		req := &v1.AddTasksRequest{Queue: queue}
		for range min(tasks, 1000) {
			req.Tasks = append(req.Tasks, &v1.TaskSpec{Kind: "job", FairnessKey: key})
		}
		_, err := n.Tasks.AddTasks(t.Context(), req)
		require.NoError(t, err)
	}
}

func TestQueue_countsReadyTasksByFairnessKey(t *testing.T) {
	n := consoletest.Start(t)
	_, err := n.Queues.CreateQueue(t.Context(), &v1.CreateQueueRequest{Queue: "mail", Config: &v1.QueueConfig{
		FairnessKeys: []*v1.FairnessKey{{Key: "idle", Weight: 2}, {Key: "small", Weight: 0.5, RateLimit: proto.Float64(10)}},
	}})
	require.NoError(t, err)
	fillKey(t, n, "mail", "small", 3)
	fillKey(t, n, "mail", "<large>", 8)
	fill(t, n, "plain", 2)
	b := n.Browser()
	require.Contains(t, b.Get("queue?queue=mail").Text(), "Key Ready Weight Limit <large> 8 – none small 3 0.5 10/s idle 0 2 none")
	require.NotContains(t, b.Get("queue?queue=plain").Text(), "Fairness keys")

	fillKey(t, n, "long", "large", 21_000)
	d, err := n.Queues.DescribeQueue(t.Context(), &v1.DescribeQueueRequest{Queue: "long", IncludeFairnessKeys: true})
	require.NoError(t, err)
	require.True(t, d.GetFairnessKeys().GetStoppedEarly())
	require.Less(t, d.GetFairnessKeys().GetCounted(), int64(21_000))
	count := b.Get("queue?queue=long").Find(`href="/console/([^"]*)">Count the ready tasks`)
	require.Contains(t, b.Get(count).Text(), "ready tasks were counted, from the end of the backlog.")
}

func TestQueues_areFoundByAPartOfTheirName(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "book-render", 1)
	fill(t, n, "mail", 1)
	found := n.Browser().Get("queues?name=rend").Text()
	require.Contains(t, found, "book-render")
	require.NotContains(t, found, "mail")
}

func TestDead_drawsWhenTheTasksOfAnErrorDied(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "mail", 3)
	for range 3 {
		workOff(t, n, "mail", "mailbox is full")
	}
	p := n.Browser().Get("dead")
	require.Contains(t, p.Text(), "3 dead tasks, one error")
	require.Regexp(t, `aria-label="3 tasks died within the last 5 min"><path class="base"[^>]*><path class="d" d="M0 24m(216|288) 0v-`, p.HTML, "the bar is at the right end")
}

func TestTask_saysWhichSettingsAreItsQueues(t *testing.T) {
	n := consoletest.Start(t)
	added, err := n.Tasks.AddTasks(t.Context(), &v1.AddTasksRequest{Queue: "mail", Tasks: []*v1.TaskSpec{
		{Kind: "job"},
		{Kind: "job", LeaseTime: durationpb.New(time.Hour), Retry: &v1.RetryPolicy{InitialBackoff: durationpb.New(7 * time.Second)}},
	}})
	require.NoError(t, err)
	b := n.Browser()
	for i, want := range []string{"Retry after 1 s, then ×2 from the queue Lease time 30 s from the queue", "Retry after 7 s, then ×2 Lease time 1 h Timeout none Expires"} {
		require.Contains(t, b.Get("task?queue=mail&id="+added.GetResults()[i].GetId()).Text(), want)
	}
}

func TestQueue_showsWhatItsWorkersHold(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "mail", 1)
	_, err := n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "mail", Identity: "mailer", MaxTasks: 1, Wait: durationpb.New(10 * time.Second)})
	require.NoError(t, err)
	require.Contains(t, n.Browser().Get("queue?queue=mail").Text(), "mailer holds 1 task and ")
}

func TestQueue_saysThatItsHistoryIsCutShort(t *testing.T) {
	n := consoletest.Start(t)
	_, err := n.Queues.CreateQueue(t.Context(), &v1.CreateQueueRequest{Queue: "mail", Config: &v1.QueueConfig{KeepCompleted: durationpb.New(time.Hour), KeepCompletedBytes: 1}})
	require.NoError(t, err)
	b := n.Browser()
	require.NotContains(t, b.Get("queue?queue=mail").Text(), "Its history")
	fill(t, n, "mail", 1)
	workOff(t, n, "mail", "")
	await.True(t, "the page says so", func() bool {
		return regexp.MustCompile(`Its history is complete only for the last \d+s, because of its limit keep_completed_bytes`).MatchString(b.Get("queue?queue=mail").Text())
	})
}
