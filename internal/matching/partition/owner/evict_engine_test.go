package owner_test

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestEviction_stickyQueuesDoNotLockOutOtherNamespaces(t *testing.T) {
	const limit = 4
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.MaxPartitions = limit })
	f.MakeQueue("q", 1)
	for i := range limit {
		_, err := f.PollTasks(f.Ctx, matchingtest.StickyPoll("q", strconv.Itoa(i), 0))
		require.NoError(t, err)
	}
	added, err := f.AddTasks(f.Ctx, &v1.AddTasksRequest{Namespace: "other", Queue: "q", Tasks: []*v1.TaskSpec{matchingtest.Spec("x")}})
	require.NoError(t, err)
	require.Nil(t, added.GetResults()[0].GetError())
	await.True(t, "the limit holds again", func() bool { return len(f.All()) <= limit })
}
