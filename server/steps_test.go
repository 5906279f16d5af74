package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// leaseInShop returns a leased task of the queue "q", and a function that records its steps.
func leaseInShop(t *testing.T, s *Server) (*v1.LeasedTask, func(context.Context, *v1.RecordStepsRequest_Record) *v1.ItemError) {
	conn := connect(t, s)
	tasks := v1.NewTaskServiceClient(conn)
	_, err := tasks.AddTasks(shortly(t), &v1.AddTasksRequest{Namespace: "shop", Queue: "q", Tasks: []*v1.TaskSpec{{Kind: "k"}}})
	require.NoError(t, err)
	got, err := tasks.PollTasks(shortly(t), &v1.PollTasksRequest{Namespace: "shop", Queue: "q", LeaseTime: durationpb.New(time.Hour)})
	require.NoError(t, err)
	return got.Tasks[0], func(ctx context.Context, r *v1.RecordStepsRequest_Record) *v1.ItemError {
		r.LeaseToken = got.Tasks[0].LeaseToken
		resp, err := v1.NewStepServiceClient(conn).RecordSteps(ctx, &v1.RecordStepsRequest{Namespace: "shop", Queue: "q", Records: []*v1.RecordStepsRequest_Record{r}})
		require.NoError(t, err)
		return resp.Results[0].Error
	}
}

func startOf(kind v1.StepType, n int, task *v1.TaskSpec) *v1.RecordStepsRequest_Record {
	return &v1.RecordStepsRequest_Record{Name: kind.String(), Type: kind, Children: slices.Repeat([]*v1.RecordStepsRequest_Child{{Queue: "parts", Task: task}}, n)}
}

func TestSteps_thatAreInvalidGetAnErrorWithTheirName(t *testing.T) {
	s := inMemory(t, func(*Config) {})
	createNamespace(t, s, "shop", nil)
	_, record := leaseInShop(t, s)
	const gather = v1.StepType_STEP_TYPE_GATHER
	for _, r := range []*v1.RecordStepsRequest_Record{
		{Name: ""}, {Name: "a\x1b[2J"}, {Name: "no length", Type: v1.StepType_STEP_TYPE_SLEEP}, {Name: "child", Type: v1.StepType_STEP_TYPE_CHILD},
		{Name: "many", Type: v1.StepType_STEP_TYPE_RECEIVE, Signals: slices.Repeat([]string{"s"}, 101)},
		startOf(gather, 10_000, &v1.TaskSpec{Kind: "k"}), startOf(gather, 1, nil),
		startOf(gather, 1, &v1.TaskSpec{Kind: "k", Unique: &v1.Unique{Value: "v"}}), startOf(gather, 1, &v1.TaskSpec{Kind: "k", BatchSize: 2}),
	} {
		err := record(shortly(t), r)
		assert.Equal(t, reason.InvalidStep, err.GetReason(), "%v", err)
		assert.Contains(t, err.GetMessage(), fmt.Sprintf("step %q", r.Name))
	}
}

func TestSteps_needRightsOnTheQueuesOfTheirChildren(t *testing.T) {
	s := inMemory(t, func(*Config) {})
	createNamespace(t, s, "shop", nil)
	_, record := leaseInShop(t, s)
	_, admin := addKey(t, s, "", "", access.Admin)
	for _, test := range []struct {
		rights      access.Right
		queue       string
		add, gather bool
	}{{access.Add | access.Payloads, "other", false, false}, {0, "parts", false, false}, {access.Add, "parts", true, false}, {access.Add | access.Payloads, "parts", true, true}} {
		_, key := addKey(t, s, admin, "shop", access.Work|test.rights, "q", test.queue)
		may := func(kind v1.StepType) bool {
			return record(withKey(shortly(t), key), startOf(kind, 1, &v1.TaskSpec{Kind: "k"})) == nil
		}
		assert.Equal(t, []bool{test.add, test.gather}, []bool{may(v1.StepType_STEP_TYPE_ADD), may(v1.StepType_STEP_TYPE_GATHER)}, "%+v", test)
	}
}

func TestSteps_countInQuotasButAFullNamespaceTakesSmallValues(t *testing.T) {
	s := inMemory(t, func(*Config) {})
	createNamespace(t, s, "shop", &v1.Resources{Tasks: new(int64(3)), Bytes: new(int64(20_000))})
	task, record := leaseInShop(t, s)
	require.Equal(t, reason.QuotaExceeded, record(shortly(t), startOf(v1.StepType_STEP_TYPE_GATHER, 3, &v1.TaskSpec{Kind: "k"})).GetReason())
	step := func(i, size int) string {
		return record(shortly(t), &v1.RecordStepsRequest_Record{Name: fmt.Sprint(i), Value: &v1.Value{Payload: make([]byte, size)}}).GetReason()
	}
	for i := range 30 {
		require.Empty(t, step(i, 1000))
	}
	await.True(t, "the journal is counted", func() bool { return usageOf(t, s, "shop").GetBytes() > 30_000 })
	require.Equal(t, []string{reason.QuotaExceeded, ""}, []string{step(30, 30_000), step(30, 1000)})

	logs := v1.NewStepServiceClient(connect(t, s))
	_, err := logs.AppendLogs(shortly(t), &v1.AppendLogsRequest{Namespace: "shop", Queue: "q",
		Batches: []*v1.AppendLogsRequest_Batch{{LeaseToken: task.LeaseToken, Lines: slices.Repeat([]*v1.LogLine{{Text: strings.Repeat("x", 1000)}}, 30)}}})
	require.NoError(t, err)
	got, err := logs.ReadLog(shortly(t), &v1.ReadLogRequest{Namespace: "shop", Queue: "q", Id: task.Id})
	require.NoError(t, err)
	require.EqualValues(t, 30, got.GetDropped())
}
