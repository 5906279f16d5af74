package matching_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestListDeadTasks_pagesAreLimitedInBytes(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	var want, got []string
	for range 5 {
		want = append(want, f.Add("q", matchingtest.Spec(strings.Repeat("x", api.PageBytes/2)))[0].GetId())
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.Poll("q", 1, time.Minute, 0)[0].GetLeaseToken(), NotRetryable: true})
	}
	for token, more := "", true; more; more = token != "" {
		page, err := f.ListDeadTasks(f.Ctx, &v1.ListDeadTasksRequest{Namespace: "default", Queue: "q", PageSize: 1000, PageToken: token})
		require.NoError(t, err)
		require.Less(t, proto.Size(page), 2*api.PageBytes)
		for _, task := range page.GetTasks() {
			got = append(got, task.GetId())
		}
		token = page.GetNextPageToken()
	}
	require.Equal(t, want, got)

	// A redrive reads the same pages, and must not stop after the first.
	redriven, err := f.RedriveDeadTasks(f.Ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "q", All: true})
	require.NoError(t, err)
	require.EqualValues(t, len(want), redriven.GetRedriven())
}

func TestListQueues_pagesAreLimitedInBytes(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	config := &v1.QueueConfig{}
	for i := range api.MaxFairnessKeys {
		config.FairnessKeys = append(config.FairnessKeys, &v1.FairnessKey{Key: fmt.Sprintf("%0250d", i)})
	}
	for i := range 6 {
		_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: fmt.Sprint("q", i), Config: config})
		require.NoError(t, err)
	}
	page, err := f.ListQueues(f.Ctx, &v1.ListQueuesRequest{Namespace: "default", PageSize: 1000})
	require.NoError(t, err)
	require.Less(t, len(page.GetQueues()), 6)
	require.NotEmpty(t, page.GetNextPageToken())
}

func TestDescribeQueue_partitionsShareALimitOfPollers(t *testing.T) {
	const partitions = 100
	const share = api.DescribedPollers / partitions
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", partitions)
	for i := range 3*share + 1 {
		req := matchingtest.PollRequest("q", 1, 0)
		req.Identity = strconv.Itoa(i)
		_, err := f.PartitionPollTasks(f.Ctx, &v1.PartitionPollTasksRequest{Header: &v1.PartitionHeader{}, Request: req})
		require.NoError(t, err)
	}
	d := f.Describe("q")
	require.Len(t, d.GetPollers(), share)
	require.Len(t, d.GetPartitions()[0].GetPollers(), share)
}
