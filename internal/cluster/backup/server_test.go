package backup_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/record"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/server"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

// node is a real server whose clock can be advanced.
type node struct {
	*switchyardtest.Server
	v1.BackupServiceClient
	v1.QueueServiceClient
	v1.TaskServiceClient
	v1.ScheduleServiceClient
	v1.ClusterServiceClient
	t *testing.T
}

func start(t *testing.T, changes ...func(*server.Config)) *node {
	s := switchyardtest.Start(t, switchyardtest.WithConfig(func(c *server.Config) {
		for _, change := range changes {
			change(c)
		}
	}))
	c, err := grpc.NewClient(s.Addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return &node{s, v1.NewBackupServiceClient(c), v1.NewQueueServiceClient(c), v1.NewTaskServiceClient(c), v1.NewScheduleServiceClient(c), v1.NewClusterServiceClient(c), t}
}

// call makes a call that must succeed. The request is the inside of a JSON object.
func call[Q, R any](n *node, method func(context.Context, *Q, ...grpc.CallOption) (R, error), format string, args ...any) R {
	n.t.Helper()
	req := new(Q)
	require.NoError(n.t, protojson.Unmarshal(fmt.Appendf(nil, "{"+format+"}", args...), any(req).(proto.Message)))
	resp, err := method(n.t.Context(), req)
	require.NoError(n.t, err)
	return resp
}

func (n *node) add(queue string, fields ...string) *v1.AddTasksResponse_Result {
	n.t.Helper()
	r := call(n, n.AddTasks, `"queue":%q,"tasks":[{%s}]`, queue, strings.Join(append(fields, `"kind":"k"`), ",")).GetResults()[0]
	require.Nil(n.t, r.GetError())
	return r
}

func (n *node) lease(queue string) *v1.LeasedTask {
	n.t.Helper()
	tasks := call(n, n.PollTasks, `"queue":%q,"maxTasks":1,"wait":"50s","leaseTime":"600s"`, queue).GetTasks()
	require.Len(n.t, tasks, 1)
	return tasks[0]
}

func token(t *v1.LeasedTask) []byte {
	text, _ := json.Marshal(t.GetLeaseToken())
	return text
}

// finish completes the next task, and returns its ID.
func (n *node) finish(queue string) string {
	t := n.lease(queue)
	call(n, n.CompleteTasks, `"queue":%q,"leaseTokens":[%s]`, queue, token(t))
	return t.GetId()
}

// fill gives a queue a task in each state, and returns their IDs.
func (n *node) fill(queue string) map[string]string {
	call(n, n.CreateQueue, `"queue":%q,"config":{"deadMaxAge":"3600s","keepCompleted":"3600s","retry":{"initialBackoff":"3000s"}}`, queue)
	ids := map[string]string{"completed": n.add(queue, window).GetId()}
	n.finish(queue)
	for state, attempts := range map[string]string{"dead": "1", "retrying": "5"} {
		ids[state] = n.add(queue, `"maxAttempts":`+attempts).GetId()
		call(n, n.FailTasks, `"queue":%q,"failures":[{"leaseToken":%s,"error":"boom"}]`, queue, token(n.lease(queue)))
	}
	ids["leased"] = n.add(queue).GetId()
	n.lease(queue)
	ids["mortal"] = n.add(queue, `"timeToLive":"3600s"`).GetId()
	ids["delayed"] = n.add(queue, `"delay":"3600s"`).GetId()
	ids["held"] = n.add(queue, fmt.Sprintf(`"after":[{"id":%q}]`, ids["mortal"])).GetId()
	ids["unique"] = n.add(queue, `"key":"ann","unique":{"value":"u"},"headers":{"a":"b"}`).GetId()
	return ids
}

const window = `"unique":{"value":"w","window":"3600s"}`

// states returns the states of the tasks that a search finds, by their IDs.
func (n *node) states(queue string) map[string]string {
	all := map[string]string{}
	for page := ""; ; {
		resp := call(n, n.ListTasks, `"queue":%q,"pageToken":%q`, queue, page)
		for _, t := range resp.GetTasks() {
			all[t.GetId()] = strings.TrimPrefix(t.GetState().String(), "TASK_STATE_")
		}
		if page = resp.GetNextPageToken(); page == "" {
			return all
		}
	}
}

// taken is a backup in memory.
type taken struct {
	source *v1.BackupSource
	counts *v1.BackupCounts
	rows   []byte
}

func (n *node) backUp() (b taken) {
	for stream := call(n, n.CreateBackup, ""); b.counts == nil; {
		resp, err := stream.Recv()
		require.NoError(n.t, err)
		b = taken{cmp.Or(b.source, resp.GetSource()), resp.GetCounts(), append(b.rows, resp.GetRows()...)}
	}
	return b
}

func (n *node) restore(b taken, frozen bool, damaged ...routing.Partition) *node {
	stream, err := n.RestoreBackup(n.t.Context())
	require.NoError(n.t, err)
	ask := func(req *v1.RestoreBackupRequest) {
		require.NoError(n.t, stream.Send(req))
		_, err := stream.Recv()
		require.NoError(n.t, err)
	}
	ask(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_Begin_{Begin: &v1.RestoreBackupRequest_Begin{Id: "id", Source: b.source, Frozen: frozen, AnyBucketCount: true}}})
	ask(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_Rows{Rows: b.rows}})
	for _, id := range damaged {
		ask(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_Repair{Repair: id.Key()}})
	}
	ask(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_End{End: &v1.BackupCounts{Rows: int64(len(b.records()))}}})
	n.awaitOpen()
	return n
}

func (n *node) open() error {
	_, err := n.ListQueues(n.t.Context(), &v1.ListQueuesRequest{})
	return err
}

func (n *node) awaitOpen() { await.NoError(n.t, "the node opens", n.open) }

func (b taken) records() (all []record.Record) {
	_ = record.Each(b.rows, func(r record.Record) error {
		all = append(all, r)
		return nil
	})
	return all
}
