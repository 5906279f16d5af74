package steps_test

import (
	"bytes"
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/steps"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

func TestWorker_warnsOfAMessageThatCameDuringTheLastStep(t *testing.T) {
	yard := switchyardtest.Start(t)
	var tasks []switchyard.TaskRef
	for range 20 { // Some completions go with a poll.
		tasks = append(tasks, add(t, yard, switchyard.Task{Kind: "digest"}))
	}
	var log bytes.Buffer
	stop := workWithLog(t.Context(), t, yard.Client, "q", &log, func(ctx context.Context, job *switchyard.Job) error {
		return steps.Do(ctx, "mail", func(ctx context.Context) error {
			if job.ID == tasks[10].ID {
				_, err := yard.Client.Send(ctx, tasks[10], "event", 1)
				assert.NoError(t, err)
			}
			return nil
		})
	})
	for _, task := range tasks {
		completes(t, yard.Client, task)
	}
	stop()
	require.Regexp(t, "unread messages.*"+tasks[10].ID+".*unread=1", log.String())
}
