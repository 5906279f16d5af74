package console_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
)

func TestPurge_hasAButtonForEachCount(t *testing.T) {
	n := consoletest.Start(t)
	twoErrors(t, n)
	fill(t, n, "hooks", 3)
	b := n.Browser()
	p := b.Get("queue/purge?queue=hooks")
	require.Regexp(t, `Purge 3 tasks ?Purge 48 tasks, including 45 dead`, p.Text())
	require.Contains(t, answerEntry(b, p, "confirm", "hooks", "dead", "on").Text(), "Purged 48 tasks")
}

func TestDead_buttonsActOnWhatTheFieldShows(t *testing.T) {
	n := consoletest.Start(t)
	twoErrors(t, n)
	b := n.Browser()
	trial := linkTo(t, awaitText(t, b, "dead", "45 dead tasks"), "Redrive ten")
	require.Equal(t, "refused", awaitText(t, b, trial+"error=refused", "Redrive 10 tasks").Request.URL.Query().Get("error"))
	awaitText(t, b, trial+"error=acme", "None that is shown has this text")
}

func TestMove_outOfAnOrderedQueueAsksForAPauseBeforehand(t *testing.T) {
	n := consoletest.Start(t)
	_, err := n.Queues.CreateQueue(t.Context(), &v1.CreateQueueRequest{Queue: "ledger", Config: &v1.QueueConfig{Ordered: true}})
	require.NoError(t, err)
	b, move := n.Browser(), "tasks/change?action=move&select=all&queue=ledger"
	require.Contains(t, b.Get(move).Text(), "must be paused")
	require.NotContains(t, b.Get(move+"&state=dead").Text(), "must be paused")

	_, err = n.Queues.CreateQueue(t.Context(), &v1.CreateQueueRequest{Queue: "spare", Config: &v1.QueueConfig{Partitions: 1, MaxLength: 1}})
	require.NoError(t, err)
	_, err = n.Tasks.AddTasks(t.Context(), &v1.AddTasksRequest{Queue: "ledger", Tasks: []*v1.TaskSpec{{Kind: "book", Key: "k"}, {Kind: "book", Key: "k"}}})
	require.NoError(t, err)
	text := b.Submit(move, "to", "ledger", "pause", "on").Text()
	require.Contains(t, text, "The destination is the queue that the tasks are in")
	require.Contains(t, b.Submit(move, "to", "nowhere", "pause", "on").Text(), "Pause ledger first")
	require.Contains(t, b.Get(move).Text(), "must be paused", "a mistake pauses nothing")
	require.Contains(t, b.Submit(move, "to", "spare", "pause", "on").Text(), "Paused ledger")
	require.NotContains(t, b.Get(move).Text(), "must be paused")

	awaitText(t, b, "queues", "2 sent")
	_, err = n.Queues.PurgeQueue(t.Context(), &v1.PurgeQueueRequest{Queue: "spare"})
	require.NoError(t, err)
	mark := awaitText(t, b, "queues", "Moved 2 tasks").Find(`name="mark" value="([^"]*)"`)
	b.Submit("dismiss", "mark", mark)
	require.NotContains(t, b.Get("queues").Text(), "Moved 2 tasks")
	awaitText(t, n.Browser(), "queues", "Moved 2 tasks")
}
