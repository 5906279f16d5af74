package conformance

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// manage sends a command that has to succeed.
func (a *adapter) manage(command object) reply {
	a.s.Helper()
	a.send(command)
	r := a.receive()
	require.Empty(a.s, r.Error)
	return r
}

func TestQueue_isConfiguredPausedCountedAndRedriven(t *testing.T) {
	eachProducer(t, func(s *scene) {
		s.worker(settings{})
		s.ends(s.add("fail", object{"type": "T", "message": "m"}), switchyard.TaskDead, 1)
		s.until(s.add("fail", object{"type": "T", "message": "m", "retry_after": 3600}), "waits for its retry",
			func(task *switchyard.TaskInfo) bool { return task.State == switchyard.TaskRetrying })
		s.add("echo", object{"value": 1}, switchyard.Task{JSON: true, Delay: time.Hour})
		a := s.adapter(settings{})
		a.manage(object{"op": "pause"})
		ready := s.add("echo", object{"value": 1})
		require.Equal(s, map[string]int{"ready": 1, "delayed": 1, "retrying": 1, "dead": 1}, a.manage(object{"op": "counts"}).Counts)
		require.Equal(s, 1, a.manage(object{"op": "redrive"}).Count)

		a.manage(object{"op": "configure", "rate_limit": 50, "rate_burst": 2})
		config := s.describe().Queue.Config
		require.Equal(s, []any{50.0, 2, time.Hour}, []any{*config.RateLimit, config.RateBurst, config.LeaseTime})
		a.manage(object{"op": "resume"})
		s.ends(ready, switchyard.TaskCompleted, 1)
	})
}

func TestPurge_canKeepDeadLetters(t *testing.T) {
	eachProducer(t, func(s *scene) {
		_, err := s.client.Queues().Create(s.Context(), "first", switchyard.QueueConfig{DeadLetterQueue: queue, MaxAttempts: 1, LeaseTime: 100 * time.Millisecond})
		require.NoError(s, err)
		letter, err := s.client.Add(s.Context(), "first", switchyard.Task{Kind: "echo"})
		require.NoError(s, err)
		_, err = s.client.TaskService().PollTasks(s.Context(), &v1.PollTasksRequest{Namespace: s.client.Namespace(), Queue: "first"})
		require.NoError(s, err)
		await.True(s, "the dead letter has arrived", func() bool { return len(s.find(switchyard.TaskDead)) == 1 })
		s.add("echo", object{"value": 1})

		a := s.adapter(settings{})
		require.Equal(s, 1, a.manage(object{"op": "purge", "keep_dead_letters": true}).Count)
		s.holds(letter.ID)
		require.Equal(s, 1, a.manage(object{"op": "purge", "keep_dead_letters": false}).Count)
		s.holds()
	})
}

func TestWorker_exitsWhenAnOperatorEndsItsPolls(t *testing.T) {
	each(t, func(s *scene) {
		worker := s.worker(settings{})
		s.polled(true)
		_, err := s.client.QueueService().EndWorkerPolls(s.Context(),
			&v1.EndWorkerPollsRequest{Namespace: s.client.Namespace(), Queue: queue, Identity: s.describe().Pollers[0].Identity})
		require.NoError(s, err)
		require.NotZero(s, worker.exitCode())
	})
}
