package console_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
)

func TestLimit_isCreatedUsedChangedResumedAndDeleted(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	b := n.Browser()
	require.Contains(t, b.Get("limits").Text(), "There are no limits")
	for _, bad := range []string{"tokens", "tokens=5", "tokens=x/m", "tokens=5/", "tokens=5/fortnight"} {
		require.Contains(t, submitAsShown(b, b.Get("limit/new"), "name", "ai", "rates", bad).Text(), "is not a rate", bad)
	}
	p := submitAsShown(b, b.Get("limit/new"), "name", "ai", "rates", "requests=1200/m\r\n\r\ntokens = 600k/1m", "breaker", "on")
	require.Contains(t, p.Text(), "0 of 600,000")
	require.Contains(t, submitAsShown(b, b.Get("limit/new"), "name", "ai", "concurrency", "1").Text(), "already is a limit")

	p = b.Submit("queue/new", "name", "chat", "limit", "ai")
	require.Contains(t, p.HTML, `href="/console/limit?name=ai"`)
	p = submitAsShown(b, b.Get("add?queue=chat"), "cost", "tokens=800", "fairness-key", "<i>acme")
	require.Contains(t, p.Text(), "tokens=800")
	polled, err := n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "chat", LeaseTime: anHour, Wait: durationpb.New(30 * time.Second)})
	require.NoError(t, err)
	require.Len(t, polled.GetTasks(), 1)
	p = b.Get("limit?name=ai")
	require.Contains(t, p.HTML, "&lt;i&gt;acme")
	require.NotContains(t, p.HTML, "<i>acme")
	require.Contains(t, b.Get("limits").Text(), "600,000 tokens")

	// Of two forms, the later one must not undo the other unseen.
	first, second := b.Get("limit/edit?name=ai"), b.Get("limit/edit?name=ai")
	require.Contains(t, submitAsShown(b, first, "concurrency", "7").Text(), "Saved ai")
	second = submitAsShown(b, second, "concurrency", "9")
	require.Contains(t, second.Text(), "concurrency 7")
	require.Contains(t, submitAsShown(b, second).Text(), "Saved ai")
	got, err := n.Queues.GetLimit(t.Context(), &v1.GetLimitRequest{Name: "ai"})
	require.NoError(t, err)
	require.EqualValues(t, 9, got.GetLimit().GetConfig().GetConcurrency())
	require.Len(t, got.GetLimit().GetConfig().GetRates(), 2)
	require.True(t, got.GetLimit().GetConfig().GetBreaker())

	_, err = n.Queues.HoldQueue(t.Context(), &v1.HoldQueueRequest{Queue: "chat", Duration: anHour, Limit: new(true)})
	require.NoError(t, err)
	require.Contains(t, b.Get("limit?name=ai").Text(), "Held.")
	require.Contains(t, b.Submit("limit/resume?name=ai").Text(), "Resumed ai")

	require.Contains(t, b.Submit("limit/delete?name=ai", "confirm", "ai").Text(), "is used by 1 queue")
	require.Contains(t, b.Submit("limit/delete?name=ai", "confirm", "ai", "force", "on").Text(), "Deleted ai")
	require.Contains(t, b.Get("queue?queue=chat").Text(), "does not exist")
	require.Equal(t, http.StatusNotFound, b.Get("limit?name=ai").StatusCode)

	b.Submit("queue/settings?queue=chat", "was.limit", "ai", "limit", "", "breaker", "on")
	d, err := n.Queues.DescribeQueue(t.Context(), &v1.DescribeQueueRequest{Queue: "chat"})
	require.NoError(t, err)
	require.Empty(t, d.GetQueue().GetConfig().GetLimit())
	require.True(t, d.GetQueue().GetConfig().GetBreaker())
}

func TestLimits_needTheirRightOnAllQueues(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t, consoletest.Protected(t))
	_, err := n.Queues.PutLimit(t.Context(), &v1.PutLimitRequest{Name: "ai", Config: &v1.LimitConfig{Breaker: true}})
	require.NoError(t, err)
	narrow := n.SignIn(n.Key("narrow", access.Read|access.Manage, "chat").GetSecret())
	require.NotContains(t, narrow.Get("queues").HTML, "/console/limits")
	require.Equal(t, http.StatusForbidden, narrow.Get("limit?name=ai").StatusCode)
	reader := n.SignIn(n.Key("reader", access.Read).GetSecret())
	require.Contains(t, reader.Get("queues").HTML, "/console/limits")
	require.NotContains(t, reader.Get("limit?name=ai").HTML, "limit/edit")
	require.Equal(t, http.StatusForbidden, reader.Submit("limit/delete?name=ai", "confirm", "ai").StatusCode)
}
