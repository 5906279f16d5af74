package console_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
	"github.com/switchyard-dev/switchyard/internal/test/await"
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
	awaitText(t, b, trial+"error=acme", "No errors contain this text")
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
	require.Contains(t, text, "The destination must differ from the source queue")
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

func TestPurge_leavesDeadLettersUnlessTheyAreIncluded(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "letters", 2)
	_, err := n.Queues.CreateQueue(t.Context(), &v1.CreateQueueRequest{Queue: "mail", Config: &v1.QueueConfig{DeadLetterQueue: "letters"}})
	require.NoError(t, err)
	fill(t, n, "mail", 1)
	polled, err := n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "mail", MaxTasks: 1, Wait: durationpb.New(time.Minute)})
	require.NoError(t, err)
	_, err = n.Tasks.FailTasks(t.Context(), &v1.FailTasksRequest{Queue: "mail", Failures: []*v1.FailTasksRequest_Failure{
		{LeaseToken: polled.GetTasks()[0].GetLeaseToken(), NotRetryable: true},
	}})
	require.NoError(t, err)
	await.True(t, "the letter has arrived", func() bool {
		d, _ := n.Queues.DescribeQueue(t.Context(), &v1.DescribeQueueRequest{Queue: "letters"})
		return d.GetCounts().GetReady() == 3
	})

	b := n.Browser()
	_, err = n.Queues.UpdateTasks(t.Context(), &v1.UpdateTasksRequest{Queue: "mail", All: true, Action: v1.TaskAction_TASK_ACTION_CANCEL})
	require.NoError(t, err)
	await.True(t, "the result points to the letter", func() bool {
		return strings.Contains(b.Get("queue?queue=mail").Text(), "tasks like these in the dead-letter queue")
	})
	require.Contains(t, b.Get("dead?queue=letters").Text(), "1 dead task")
	require.Contains(t, b.Get("dead?queue=letters&state=retrying").Text(), "No retrying tasks")
	p := b.Get("queue/purge?queue=letters")
	require.Contains(t, answerEntry(b, p, "confirm", "letters").Text(), "Purged 2 tasks from letters. Kept 1 dead letter.")
	await.True(t, "the purge has counted the letter", func() bool {
		return strings.Contains(b.Get("queue?queue=letters").Text(), "Skipped 1 task: dead letters.")
	})
	p = b.Get("queue/purge?queue=letters")
	require.Contains(t, answerEntry(b, p, "confirm", "letters", "dead", "on").Text(), "Purged 1 task ")
}

func TestQueue_advisesWaitingForAMoveBeforeAResume(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "mail", 3)
	fill(t, n, "other", 1)
	_, err := n.Queues.PauseQueue(t.Context(), &v1.PauseQueueRequest{Queue: "mail"})
	require.NoError(t, err)
	_, err = n.Queues.UpdateTasks(t.Context(), &v1.UpdateTasksRequest{
		Queue: "mail", All: true, Action: v1.TaskAction_TASK_ACTION_MOVE, ToQueue: "other", RateLimit: 0.01, OperationId: "m",
	})
	require.NoError(t, err)
	require.Contains(t, n.Browser().Get("queue?queue=mail").Text(), "switchyard operation get mail m --wait")
}
