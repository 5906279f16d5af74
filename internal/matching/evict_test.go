package matching

import (
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestEviction_takesOnlyFromTheIdleAndTheGreedy(t *testing.T) {
	a, b, sticky := routing.Root("a", "q"), routing.Root("b", "q"), routing.Partition{Namespace: "a", Queue: "q", Sticky: "w"}
	flood := append(slices.Repeat([]resident{{id: sticky}}, 4), resident{b, evictAfter / 2})
	for name, c := range map[string]struct {
		all             []resident
		wanted, evicted routing.Partition
	}{
		"the longest idle":               {[]resident{{a, evictAfter}, {b, 2 * evictAfter}}, sticky, b},
		"a flood, for another namespace": {flood, b.Sibling(1), sticky},
		"a flood, for its own queue":     {flood, a, sticky},
		"nothing for the flood":          {all: flood, wanted: sticky},
		"nothing among equals":           {all: []resident{{id: a}, {id: b}}, wanted: routing.Root("c", "q")},
	} {
		evicted, _ := chooseEviction(c.all, c.wanted)
		require.Equal(t, c.evicted, evicted, name)
	}
}

func TestEviction_stickyQueuesDoNotLockOutOtherNamespaces(t *testing.T) {
	const limit = 4
	f := newFixture(t, newStore(t, ""), func(o *Options) { o.MaxPartitions = limit })
	f.makeQueue("q", 1)
	for i := range limit {
		_, err := f.PollTasks(f.ctx, stickyPoll("q", strconv.Itoa(i), 0))
		require.NoError(t, err)
	}
	added, err := f.AddTasks(f.ctx, &v1.AddTasksRequest{Namespace: "other", Queue: "q", Tasks: []*v1.TaskSpec{spec("x")}})
	require.NoError(t, err)
	require.Nil(t, added.GetResults()[0].GetError())
	await.True(t, "the limit holds again", func() bool { return len(f.inMemory()) <= limit })
}
