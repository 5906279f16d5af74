package console_test

import (
	"net/http"
	"net/url"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
)

func gone(int) string { return "gone" }

func keyCount(t *testing.T, n *consoletest.Node) int {
	keys, err := n.Keys.ListKeys(t.Context(), &v1.ListKeysRequest{})
	require.NoError(t, err)
	return len(keys.GetKeys())
}

func TestChange_sparesTickedTasksThatNoLongerMatch(t *testing.T) {
	n := consoletest.Start(t)
	ids := failTasks(t, n, "mail", &v1.TaskSpec{Kind: "send"}, 2, true, gone)
	b := n.Browser()
	path := "tasks/change?action=cancel&state=dead&state=completed&task=" + ids[0] + "+mail&task=" + ids[1] + "+mail"
	asked := b.Get(path)
	require.Contains(t, asked.Text(), "Cancel 2 tasks in mail?")
	_, err := n.Queues.RedriveDeadTasks(t.Context(), &v1.RedriveDeadTasksRequest{Queue: "mail", Ids: ids[:1]})
	require.NoError(t, err)
	polled, err := n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "mail", Identity: "worker", LeaseTime: anHour})
	require.NoError(t, err)
	require.Len(t, polled.GetTasks(), 1)
	require.Contains(t, b.Get(path).Text(), "Cancel 1 task in mail?")

	answerEntry(b, asked)
	awaitText(t, b, "queues", "Cancelled 1 task in mail")
	counts := describeQueue(t, n, "mail").GetCounts()
	require.Equal(t, []int64{1, 0}, []int64{counts.GetLeased(), counts.GetDead()})
}

func TestChange_countsOnlyWhatItCanTouch(t *testing.T) {
	n := consoletest.Start(t)
	dead := "&task=" + failTasks(t, n, "mail", &v1.TaskSpec{Kind: "send"}, 2, true, gone)[0] + "+mail"
	fill(t, n, "mail", 4)
	_, err := n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "mail", Identity: "worker", MaxTasks: 1, LeaseTime: anHour})
	require.NoError(t, err)
	b := n.Browser()
	for query, want := range map[string]string{
		"delay&select=all": "Delay 3 tasks", "move&select=all": "Move 5 tasks", "cancel&select=all": "Cancel 6 tasks", "run&select=all": "Run 0 tasks",
		"delay&select=all&state=dead": "Delay 0 tasks", "redrive" + dead + dead: "Redrive 1 task ", "delay" + dead: "Delay 0 tasks",
	} {
		awaitText(t, b, "tasks/change?queue=mail&action="+query, want)
	}
}

func TestKeys_neverReachFurtherThanTheFormSuggests(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	n.Key("first", access.Admin)
	b := n.SignIn(consoletest.RootKey)
	require.Contains(t, b.Get("key/new").Text(), "operate and admin apply to the whole cluster")
	for _, c := range []struct{ right, namespace, queues, problem string }{
		{"admin", "default", "mail", "queues cannot limit them"},
		{"operate", "default", "mail", "queues cannot limit them"},
		{"operate", "default", "", "a namespace cannot limit them"},
		{"admin", "default", "", "a namespace cannot limit them"},
		{"read", "default", " , ", "names no queue"},
		{"read", " ", "", "Name a namespace"},
	} {
		require.Contains(t, b.Submit("key/new", "name", "k", c.right, "on", "namespace", c.namespace, "queues", c.queues).Text(), c.problem)
	}
	require.Equal(t, 1, keyCount(t, n))
}

func TestForms_makeTheirChangeOnce(t *testing.T) {
	const again = "This form was already submitted, so nothing was changed."
	n := consoletest.Start(t, consoletest.Protected(t))
	n.Key("first", access.Admin)
	b := n.SignIn(consoletest.RootKey)

	fill(t, n, "mail", 3)
	purge := b.Get("queue/purge?queue=mail")
	require.Equal(t, http.StatusUnprocessableEntity, answerEntry(b, purge, "confirm", "male").StatusCode)
	require.Contains(t, answerEntry(b, purge, "confirm", "mail").Text(), "Purged 3 tasks")
	fill(t, n, "mail", 2)
	require.Contains(t, answerEntry(b, purge, "confirm", "mail").Text(), again+" The original result: Purged 3 tasks")
	require.EqualValues(t, 2, describeQueue(t, n, "mail").GetCounts().GetReady())

	key := b.Get("key/new")
	var posts sync.WaitGroup
	for range 4 {
		posts.Go(func() { answerEntry(b, key, "name", "k", "namespace", "default", "read", "on") })
	}
	posts.Wait()
	require.Equal(t, 2, keyCount(t, n))

	b.Submit("schedule/new", "name", "leap", "queue", "reports", "kind", "build", "when", "0 0 29 2 *")
	run := b.Get("schedule/run?queue=reports&name=leap")
	answerEntry(b, run)
	awaitText(t, b, "task?queue=reports&id="+run.Find(`name="id" value="([^"]*)"`), "Ready")
	require.Contains(t, answerEntry(b, run).Text(), again)

	// A form that is sent with other entries comes back, and can then be sent as a new one.
	add := b.Get("add")
	answerEntry(b, add, "queue", "mail", "kind", "one")
	back := answerEntry(b, add, "queue", "mail", "kind", "two")
	require.Contains(t, back.Text(), "Nothing was changed: this form was already submitted with different values")
	require.EqualValues(t, 3, describeQueue(t, n, "mail").GetCounts().GetReady())
	require.Contains(t, answerEntry(b, back, "queue", "mail", "kind", "two").Text(), "Added the task")
	require.EqualValues(t, 4, describeQueue(t, n, "mail").GetCounts().GetReady())
}

func TestQuestions_nameTheNamespace(t *testing.T) {
	b := consoletest.Start(t).Browser()
	id := b.Submit("add?ns=shop", "queue", "mail", "kind", "send").Request.URL.Query().Get("id")
	for _, path := range []string{"queue/purge?", "queue/delete?", "schedule/delete?name=s&", "task/cancel?id=" + id + "&", "tasks/change?action=cancel&select=all&"} {
		require.Contains(t, b.Get(path+"queue=mail&ns=shop").Text(), "Namespace shop", path)
	}
}

func TestMove_namesTheQueueThatLacksTheRight(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	fill(t, n, "mail", 1)
	b := n.SignIn(n.Key("eve", access.Read|access.Manage|access.Add, "mail").GetSecret())
	require.Contains(t, b.Submit("tasks/change?queue=mail&select=all&action=move", "to", "other").Text(), `needs the "add" right on queue "other"`)
}

func TestForms_areNotFilledWithWhatTheyCannotHold(t *testing.T) {
	const hostile = "x\u202e\x1b"
	n := consoletest.Start(t)
	like := &v1.TaskSpec{Kind: "send", Headers: map[string]string{"a=b": "1", " c": "2", "d": hostile, "e": " 3 "}}
	b := n.Browser()
	clone := b.Get("add?queue=mail&clone=" + failTasks(t, n, "mail", like, 1, true, gone)[0])
	require.Equal(t, "e= 3 ", clone.Find(`name="headers"[^>]*>\n([^<]*)<`))
	require.Regexp(t, `“ c” is left out.*“a=b” is left out.*“d” is left out`, clone.Text())
	require.NotRegexp(t, "\u202e|\x1b", clone.HTML)
	for _, path := range []string{"add?queue=", "tasks?error=", "add?ns=", "key/new?ns=", "schedule/new?queue=", "tasks/change?action=cancel&task="} {
		require.NotRegexp(t, "\u202e|\x1b", b.Get(path+url.QueryEscape(hostile)).HTML, path)
	}
}

func TestForms_thatCameBackAreOneWithTheirOldCopy(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "mail", 3)
	b := n.Browser()
	old := b.Get("queue/purge?queue=mail")
	require.Contains(t, answerEntry(b, answerEntry(b, old, "confirm", "male"), "confirm", "mail").Text(), "Purged 3 tasks")
	fill(t, n, "mail", 2)
	require.Contains(t, answerEntry(b, old, "confirm", "mail").Text(), "This form was already submitted")
	require.EqualValues(t, 2, describeQueue(t, n, "mail").GetCounts().GetReady())
}

func TestForms_removeHardlyMoreTasksThanTheyShowed(t *testing.T) {
	n := consoletest.Start(t)
	b := n.Browser()
	for queue, path := range map[string]string{"a": "queue/purge?", "b": "queue/delete?", "c": "tasks/change?action=cancel&select=all&"} {
		fill(t, n, queue, 3)
		old := b.Get(path + "queue=" + queue)
		fill(t, n, queue, 17)
		again := answerEntry(b, old, "confirm", queue)
		require.Regexp(t, "the number of tasks has grown.* 20", again.Text())
		require.EqualValues(t, 20, describeQueue(t, n, queue).GetCounts().GetReady())

		fill(t, n, queue, 2)
		require.Equal(t, http.StatusOK, answerEntry(b, again, "confirm", queue).StatusCode, "a queue that is in use can be emptied")
	}
}
