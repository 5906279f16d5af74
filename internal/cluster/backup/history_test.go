package backup_test

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/server"
)

var largePayload = strings.Repeat("needle ", 200)

// keep completes a task with a large payload and a result in a queue that keeps it for an hour, and returns its ID.
func (n *node) keep(queue string) string {
	call(n, n.CreateQueue, `"queue":%q,"config":{"keepCompleted":"3600s","keepResult":"3600s"}`, queue)
	id := n.add(queue, window, fmt.Sprintf(`"payload":%q`, base64.StdEncoding.EncodeToString([]byte(largePayload)))).GetId()
	call(n, n.CompleteTasks, `"queue":%q,"leaseTokens":[%s],"results":[{"payload":"b2s="}]`, queue, token(n.lease(queue)))
	return id
}

func (n *node) task(queue, id string) *v1.Task {
	n.t.Helper()
	return call(n, n.GetTask, `"queue":%q,"id":%q`, queue, id).GetTask()
}

func (n *node) missingHistory() []string { return call(n, n.DescribeBackups, "").GetMissingHistory() }

// restoring is a call of RestoreBackup.
type restoring struct {
	*node
	stream v1.BackupService_RestoreBackupClient
}

func (n *node) begin(begin *v1.RestoreBackupRequest_Begin) (restoring, error) {
	stream, err := n.RestoreBackup(n.t.Context())
	require.NoError(n.t, err)
	r := restoring{n, stream}
	_, err = r.ask(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_Begin_{Begin: begin}})
	return r, err
}

func (r restoring) ask(req *v1.RestoreBackupRequest) (*v1.RestoreBackupResponse, error) {
	require.NoError(r.t, r.stream.Send(req))
	return r.stream.Recv()
}

// send sends one stage of a backup, and returns the response to its end.
func (r restoring) send(b taken, stage func(*backup.Stages, []byte, []byte) ([]byte, error)) *v1.RestoreBackupResponse {
	records, err := stage(&backup.Stages{}, nil, b.rows)
	require.NoError(r.t, err)
	_, err = r.ask(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_Rows{Rows: records}})
	require.NoError(r.t, err)
	resp, err := r.ask(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_End{End: &v1.BackupCounts{Rows: int64(len(taken{rows: records}.records()))}}})
	require.NoError(r.t, err)
	return resp
}

// firstStage restores a backup up to its history.
func (n *node) firstStage(id string, b taken) restoring {
	r, err := n.begin(&v1.RestoreBackupRequest_Begin{Id: id, Source: b.source, HistoryFollows: true, AnyBucketCount: true})
	require.NoError(n.t, err)
	r.send(b, (*backup.Stages).First)
	n.awaitOpen()
	return r
}

func (n *node) resume(id string, b taken) int64 {
	r, err := n.begin(&v1.RestoreBackupRequest_Begin{Id: id, Source: b.source, HistoryOnly: true})
	require.NoError(n.t, err)
	return r.send(b, (*backup.Stages).Second).GetRestoredPayloads()
}

func (n *node) keptBodies() (count int) {
	for _, r := range n.backUp().records() {
		if shard.Space(r.Space()) == rows.SpaceKeptBodies {
			count++
		}
	}
	return count
}

func TestRestore_letsWorkGoOnBeforeThePayloadsOfKeptTasksAreBack(t *testing.T) {
	old := start(t)
	kept := old.keep("mail")
	dependent := old.add("mail", fmt.Sprintf(`"after":[{"id":%q}]`, kept)).GetId()
	before := old.task("mail", kept)
	b := old.backUp()
	n := start(t, func(c *server.Config) { c.BucketCount = 7 })
	r := n.firstStage("b", b)

	require.Equal(t, dependent, n.finish("mail"))
	require.Equal(t, kept, n.add("mail", window).GetId(), "its unique value is taken")
	n.add("mail", fmt.Sprintf(`"id":%q`, kept))
	task := n.task("mail", kept)
	require.Equal(t, v1.TaskState_TASK_STATE_COMPLETED, task.GetState(), "its ID is taken")
	require.Equal(t, "ok", string(task.GetResult().GetPayload()))
	require.True(t, task.GetPayloadMissing())
	require.Nil(t, task.GetKeptUntil())
	_, err := n.RerunTask(t.Context(), &v1.RerunTaskRequest{Queue: "mail", Id: kept})
	require.ErrorContains(t, err, "not been restored")
	search := func() *v1.SearchTasksResponse { return call(n, n.SearchTasks, `"queue":"mail","text":"needle"`) }
	require.EqualValues(t, 1, search().GetUnreadablePayloads())
	n.checkSalvaged("mail", nil) // A repair finds nothing.
	require.Equal(t, []string{"b"}, n.missingHistory())

	require.EqualValues(t, 1, r.send(b, (*backup.Stages).Second).GetRestoredPayloads())
	require.EqualExportedValues(t, before, n.task("mail", kept))
	require.Len(t, search().GetTasks(), 1)
	require.Empty(t, n.missingHistory())
}

func TestRestore_bringsBackNoHistoryThatHasGoneMeanwhile(t *testing.T) {
	old := start(t)
	old.keep("deleted")
	evicted := old.keep("evicted")
	stays := old.keep("stays")
	b := old.backUp()
	n := start(t)
	r := n.firstStage("b", b)
	call(n, n.DeleteQueue, `"queue":"deleted"`)
	call(n, n.UpdateQueue, `"queue":"evicted","config":{"keepCompletedBytes":1},"updateMask":"keepCompletedBytes"`)
	await.True(t, "two bodies are gone", func() bool { return !n.task("evicted", evicted).GetPayloadMissing() && n.keptBodies() == 1 })

	require.EqualValues(t, 1, r.send(b, (*backup.Stages).Second).GetRestoredPayloads())
	require.Equal(t, 1, n.keptBodies())
	require.Equal(t, largePayload, string(n.task("stays", stays).GetPayload()))
}

func TestRestore_continuesItsHistoryEvenAfterABackupAndAnotherRestore(t *testing.T) {
	old := start(t)
	early := old.keep("early")
	first := old.backUp()
	between := start(t)
	require.NoError(t, between.firstStage("first", first).stream.CloseSend())
	late := between.keep("late")
	second := between.backUp()

	n := start(t)
	n.firstStage("second", second).send(second, (*backup.Stages).Second)
	require.Equal(t, largePayload, string(n.task("late", late).GetPayload()))
	require.True(t, n.task("early", early).GetPayloadMissing())
	require.Equal(t, []string{"first"}, n.missingHistory())
	require.EqualValues(t, 1, n.resume("first", first))
	require.Equal(t, largePayload, string(n.task("early", early).GetPayload()))
	_, err := n.begin(&v1.RestoreBackupRequest_Begin{Id: "first", Source: first.source, HistoryOnly: true})
	require.Equal(t, reason.RestoreRefused, reason.Of(err))

	require.Equal(t, []string{"first"}, call(between, between.AbortRestore, "").GetAbandonedHistory())
	require.Empty(t, between.missingHistory())
	require.Equal(t, largePayload, string(between.task("late", late).GetPayload()), "an abort deletes nothing now")
}

func TestRestore_takesOnlyKeptBodiesAsHistory(t *testing.T) {
	old := start(t)
	old.keep("mail")
	b := old.backUp()
	_, err := start(t).firstStage("b", b).ask(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_Rows{Rows: b.rows}})
	require.Equal(t, reason.InvalidRequest, reason.Of(err))
}

func TestRestore_blamesNoWorkerAndNoTaskForTheLeasesOfTheBackup(t *testing.T) {
	old := start(t)
	ids := map[string]string{}
	for name, options := range map[string]string{"last": `"maxAttempts":1`, "timed": `"maxAttempts":1,"timeout":"300s"`, "retried": `"maxAttempts":2`} {
		ids[name] = old.add("mail", options).GetId()
		require.Len(t, call(old, old.PollTasks, `"queue":"mail","maxTasks":1,"wait":"50s","leaseTime":"600s","identity":"healthy","heartbeatSeconds":5`).GetTasks(), 1)
	}
	n := start(t).restore(old.backUp(), false)
	n.task("mail", ids["last"]) // loads the partition
	n.Advance(t, time.Minute)
	explained := func() string { return call(n, n.ExplainQueue, `"queue":"mail"`).String() }
	require.NotContains(t, explained(), "healthy")

	n.Advance(t, time.Hour)
	for _, name := range []string{"last", "timed"} {
		await.True(t, "the task dies", func() bool { return n.task("mail", ids[name]).GetState() == v1.TaskState_TASK_STATE_DEAD })
		task := n.task("mail", ids[name])
		require.Equal(t, api.ErrorLostInRestore, task.GetErrorParts().GetType())
		require.NotContains(t, task.GetLastError(), "healthy")
		require.Equal(t, "healthy", task.GetAttempts()[0].GetWorkerIdentity(), "who may have done the work")
	}
	require.NotContains(t, explained(), "healthy")
	for _, r := range n.backUp().records() {
		require.NotEqual(t, rows.SpaceSuspects, shard.Space(r.Space()))
	}
	require.EqualValues(t, 2, n.lease("mail").GetAttempt())
}
