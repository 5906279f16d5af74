package backup_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup"
	"github.com/switchyard-dev/switchyard/internal/shard/record"
)

func (n *node) restoreQueue(b taken, again bool) (*v1.RestoreTasksResponse, backup.Left) {
	file, err := os.Create(filepath.Join(n.t.TempDir(), "rows"))
	require.NoError(n.t, err)
	defer file.Close()
	x := backup.NewExtract("default", "q", file)
	require.NoError(n.t, record.Each(b.rows, x.Add))
	req := &v1.RestoreTasksRequest{Namespace: "default", Queue: "q", Backup: "id", Config: x.Queue.GetConfig(), Again: again}
	require.NoError(n.t, x.Each(func(t *v1.RestoredTask) error {
		req.Tasks = append(req.Tasks, t)
		return nil
	}))
	resp, err := n.RestoreTasks(n.t.Context(), req)
	require.NoError(n.t, err)
	return resp, x.Left
}

func TestRestoreTasks_bringsBackADeletedQueue(t *testing.T) {
	t.Parallel()
	n := start(t)
	ids := n.fill("q")
	n.add("other")
	b := n.backUp()
	want := n.states("q")
	call(n, n.DeleteQueue, `"queue":"q","force":true`)
	resp, left := n.restoreQueue(b, false)
	assert.EqualValues(t, len(want), resp.GetRestored())
	assert.Equal(t, backup.Left{Dependents: 1, Completed: 1}, left)
	assert.EqualValues(t, 1, resp.GetRestoredWaited())
	want[ids["leased"]], want[ids["retrying"]], want[ids["held"]] = "READY", "READY", "DEAD"
	assert.Equal(t, want, n.states("q"))
	assert.Equal(t, "boom", call(n, n.GetTask, `"queue":"q","id":%q`, ids["dead"]).GetTask().GetLastError())
	assert.Equal(t, ids["unique"], n.add("q", `"key":"ann","unique":{"value":"u"}`).GetId())

	call(n, n.DeleteQueue, `"queue":"q","force":true`)
	n.Advance(t, 2*time.Hour)
	resp, _ = n.restoreQueue(b, false)
	assert.EqualValues(t, 1, resp.GetExpired())
}

func TestRestoreTasks_afterAPurgeKeepsOrderAndAddsNothingTwice(t *testing.T) {
	t.Parallel()
	n := start(t)
	call(n, n.CreateQueue, `"queue":"q","config":{"ordered":true}`)
	var ids []string
	for range 10 {
		ids = append(ids, n.add("q", `"key":"ann"`).GetId())
	}
	b := n.backUp()
	n.finish("q")
	call(n, n.PurgeQueue, `"queue":"q"`)
	newer := n.add("q", `"key":"ann"`).GetId()
	call(n, n.UpdateQueue, `"queue":"q","config":{"ordered":true,"partitions":32}`)
	resp, _ := n.restoreQueue(b, false)
	assert.Equal(t, []int64{9, 1}, []int64{resp.GetRestored(), resp.GetEnded()})
	resp, _ = n.restoreQueue(b, true)
	assert.EqualValues(t, 9, resp.GetPresent())
	for _, id := range append([]string{newer}, ids[1:]...) {
		require.Equal(t, id, n.finish("q"))
	}
	n.Advance(t, time.Hour)
	resp, _ = n.restoreQueue(b, false)
	assert.EqualValues(t, 10, resp.GetRepeated())
	assert.Empty(t, n.states("q"))
}

func TestRestoreTasks_bringsATaskWithAJournalBackDead(t *testing.T) {
	t.Parallel()
	n := start(t)
	id := n.add("q").GetId()
	call(n, n.Client.StepService().SignalTask, `"queue":"q","id":%q,"name":"go"`, id)
	b := n.backUp()
	call(n, n.DeleteQueue, `"queue":"q","force":true`)
	n.restoreQueue(b, false)
	assert.Equal(t, map[string]string{id: "DEAD"}, n.states("q"))
	call(n, n.RedriveDeadTasks, `"queue":"q","all":true`)
	assert.Equal(t, id, n.finish("q"))
}
