package switchyardtest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

func TestAwait_saysWhereTheTaskIsWhenItsContextEnds(t *testing.T) {
	yard := switchyardtest.Start(t)
	task := add(t, yard, "q", switchyard.Task{Kind: "k"})
	yard.Drain(t, returning(switchyard.RetryAfter(time.Hour, errors.New("no paper"))))
	var err error
	// On a slow machine, the server's answer may come too late.
	for end := time.Now().Add(await.Limit); !errors.As(err, new(*switchyard.TaskPending)) && time.Now().Before(end); {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		_, err = yard.Client.Await(ctx, task.Ref())
		cancel()
		require.ErrorIs(t, err, context.DeadlineExceeded)
	}
	require.ErrorContains(t, err, "context deadline exceeded; the task is retrying, and its last error was: no paper")
}
