package matching_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

type countedViews struct {
	background.Partition
	views int
}

func (c *countedViews) View(ctx context.Context, fn func(*storage.View) error) error {
	c.views++
	return c.Partition.View(ctx, fn)
}

func TestRepeatedCompletions_areExplainedInFewViews(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.Add("q", matchingtest.PlainSpecs(600)...)
		tasks := f.Poll("q", 600, time.Second, time.Hour)
		f.Complete("q", tasks[100:]...)
		var tokens []routing.Token
		for i, why := range f.Complete("q", tasks...) {
			require.Equal(f, i >= 100, why == reason.TaskAlreadyCompleted)
			token, _ := routing.ParseToken(tasks[i].LeaseToken)
			tokens = append(tokens, token)
		}
		require.NoError(f, f.WithRunner(f.Ctx, routing.Root("default", "q"), owner.ToUse, func(r *runner.Runner) error {
			counted := &countedViews{Partition: r}
			whys, err := f.WhyLost(f.Ctx, counted, tokens)
			require.Len(f, whys, 600)
			require.Equal(f, 3, counted.views)
			return err
		}))
	})
}
