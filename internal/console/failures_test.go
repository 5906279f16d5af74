package console_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
)

// traceback is three times as long as the server keeps.
func traceback(exception string) string {
	return "Traceback (most recent call last):\n" + strings.Repeat("  File \"/app/worker.py\", line 7, in handle\n    handle(order)\n", 210) + exception + "\n"
}

func killWith(t *testing.T, n *consoletest.Node, queue string, exceptions ...string) {
	fill(t, n, queue, len(exceptions))
	for _, e := range exceptions {
		workOff(t, n, queue, traceback(e))
	}
}

func TestTraceback_isListedByItsException(t *testing.T) {
	n := consoletest.Start(t)
	killWith(t, n, "mail", "KeyError: 'email'")
	dead, err := n.Queues.ListDeadTasks(t.Context(), &v1.ListDeadTasksRequest{Queue: "mail"})
	require.NoError(t, err)
	task := dead.GetTasks()[0]
	require.Equal(t, "KeyError: 'email'", task.GetErrorHeadline())
	require.Regexp(t, `(?s)^Traceback.* \[…\] .*\nKeyError: 'email'\n$`, task.GetLastError())

	b := n.Browser()
	for _, path := range []string{"tasks?queue=mail", "queue?queue=mail"} {
		require.Contains(t, b.Get(path).Text(), "KeyError: 'email'", path)
		require.NotContains(t, b.Get(path).Text(), "Traceback", path)
	}
	require.Equal(t, errorgroup.Parse(task.GetLastError()).ID(), b.Get("task?queue=mail&id="+task.GetId()).Find(`error-group=(\w+)`))
}

func TestErrorGroups_ofKeysKeepTheMarksAndFiltersOfTheirBroadGroup(t *testing.T) {
	n := consoletest.Start(t)
	killWith(t, n, "mail", "KeyError: 'email'", "KeyError: 'email'", "KeyError: 'email'", "KeyError: 'u17'", "KeyError: 'u18'", "KeyError: 'customer_id'")
	groups := func(req *v1.ListErrorGroupsRequest) (texts []string) {
		req.Queue = "mail"
		resp, err := n.Queues.ListErrorGroups(t.Context(), req)
		require.NoError(t, err)
		for _, g := range resp.GetGroups() {
			listed, err := n.Tasks.ListTasks(t.Context(), &v1.ListTasksRequest{Queue: "mail", Filter: &v1.TaskFilter{ErrorGroup: g.GetId()}})
			require.NoError(t, err)
			require.Len(t, listed.GetTasks(), int(g.GetDead()))
			texts = append(texts, g.GetPattern())
		}
		return texts
	}
	mark := func(id string, action v1.UpdateErrorGroupRequest_Action) []string {
		_, err := n.Queues.UpdateErrorGroup(t.Context(), &v1.UpdateErrorGroupRequest{Queue: "mail", Id: id, Action: action})
		require.NoError(t, err)
		return groups(&v1.ListErrorGroupsRequest{})
	}
	email, all := errorgroup.Parse("KeyError: 'email'"), []string{"KeyError: 'email'", "KeyError: <name>", "KeyError: 'customer_id'"}
	require.Equal(t, all, groups(&v1.ListErrorGroupsRequest{}))
	require.Equal(t, all[1:2], groups(&v1.ListErrorGroupsRequest{Broad: true}))
	require.Equal(t, all[1:2], groups(&v1.ListErrorGroupsRequest{Filter: &v1.TaskFilter{ErrorGroup: email.BroadID()}}))

	for _, hide := range []v1.UpdateErrorGroupRequest_Action{v1.UpdateErrorGroupRequest_ACTION_IGNORE, v1.UpdateErrorGroupRequest_ACTION_RESOLVE} {
		require.Empty(t, mark(email.BroadID(), hide))
		require.Equal(t, all[:1], mark(email.ID(), v1.UpdateErrorGroupRequest_ACTION_REOPEN))
		require.Equal(t, all, mark(email.BroadID(), v1.UpdateErrorGroupRequest_ACTION_REOPEN))
		require.Equal(t, all[1:], mark(email.ID(), hide))
	}
}

func TestQueue_hasNoTableWithOneRow(t *testing.T) {
	n := consoletest.Start(t)
	_, err := n.Queues.CreateQueue(t.Context(), &v1.CreateQueueRequest{Queue: "mail", Config: &v1.QueueConfig{Partitions: 1}})
	require.NoError(t, err)
	killWith(t, n, "mail", "OSError: disk is full")
	fill(t, n, "mail", 1)
	b := n.Browser()
	require.Empty(t, b.Get("queue?queue=mail").Find(`(<table)`))
	_, err = n.Tasks.AddTasks(t.Context(), &v1.AddTasksRequest{Queue: "mail", Tasks: []*v1.TaskSpec{{Kind: "job", Priority: 1}}})
	require.NoError(t, err)
	require.Contains(t, b.Get("queue?queue=mail").Text(), "By priority")
}

const colouredKeyError = "\x1b[1;35mKeyError\x1b[0m: \x1b[35m'email'\x1b[0m"

func TestErrorGroups_keepTheMarkOfAColouredError(t *testing.T) {
	n := consoletest.Start(t)
	killWith(t, n, "mail", "KeyError: 'email'", colouredKeyError)
	after := func(id string, action v1.UpdateErrorGroupRequest_Action) []*v1.ErrorGroup {
		_, err := n.Queues.UpdateErrorGroup(t.Context(), &v1.UpdateErrorGroupRequest{Queue: "mail", Id: id, Action: action})
		require.NoError(t, err)
		resp, err := n.Queues.ListErrorGroups(t.Context(), &v1.ListErrorGroupsRequest{Queue: "mail"})
		require.NoError(t, err)
		return resp.GetGroups()
	}
	p := errorgroup.Parse(colouredKeyError)
	require.Empty(t, after(p.BroadID(), v1.UpdateErrorGroupRequest_ACTION_IGNORE))
	groups := after(p.ID(), v1.UpdateErrorGroupRequest_ACTION_REOPEN)
	require.Len(t, groups, 1)
	require.EqualValues(t, 2, groups[0].GetDead())
}

func TestTask_showsItsHeadlineBeforeItsTraceback(t *testing.T) {
	n := consoletest.Start(t)
	killWith(t, n, "mail", colouredKeyError)
	dead, err := n.Queues.ListDeadTasks(t.Context(), &v1.ListDeadTasksRequest{Queue: "mail"})
	require.NoError(t, err)
	text := n.Browser().Get("task?queue=mail&id=" + dead.GetTasks()[0].GetId()).Text()
	require.Regexp(t, `(?s)KeyError: 'email'.*Traceback.*KeyError: 'email'`, text)
	require.NotContains(t, text, "[0m")
}
