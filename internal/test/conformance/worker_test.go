package conformance

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestWorker_takesALostCompletionAsDone(t *testing.T) {
	each(t, func(s *scene) {
		p := s.proxy()
		p.next("complete", loseResponse)
		id := s.add("echo", object{"value": 1})
		worker := s.worker(settings{address: p.address})
		p.sees(2, "complete")
		worker.terminate()
		require.Zero(s, worker.exitCode())
		require.Equal(s, "1", string(s.is(id, switchyard.TaskCompleted, 1).Result.Data))
		require.Len(s, p.seen("complete"), 2)
		require.Empty(s, p.seen("fail"))
	})
}

func TestWorker_takesALostFailureAsDoneWhenItsTaskHasMovedOn(t *testing.T) {
	each(t, func(s *scene) {
		_, err := s.client.Queues().Update(s.Context(), queue, switchyard.QueueConfig{DeadLetterQueue: "letters"}, "dead_letter_queue")
		require.NoError(s, err)
		p := s.proxy()
		untilMoved, moved := context.WithCancel(s.Context())
		defer moved()
		p.next("fail", loseResponse, func(x *exchange) {
			<-untilMoved.Done()
			pass(x)
		})
		id := s.add("fail", object{"type": "Declined", "message": "no funds"})
		worker := s.worker(settings{address: p.address})
		s.until(id, "has moved", func(task *switchyard.TaskInfo) bool { return task.State == switchyard.TaskMoved })
		moved()
		p.sees(2, "fail")
		worker.terminate()
		require.Zero(s, worker.exitCode())
		require.NotContains(s, worker.Log(), reason.TaskMoved)
	})
}

func TestWorker_outlastsTheErrorsOfAProxy(t *testing.T) {
	each(t, func(s *scene) {
		p := s.proxy()
		for _, call := range []string{"server", "poll", "complete"} {
			p.next(call, page(http.StatusBadGateway), reset, page(http.StatusNotFound))
		}
		s.worker(settings{address: p.address})
		id := s.add("echo", object{"value": 1}, fragile)
		require.Equal(s, switchyard.TaskCompleted, s.ended(id).State)
		require.Greater(s, len(p.seen("complete")), 3)
	})
}

func TestWorker_reportsThroughAnotherAddressWhenItsOwnHangs(t *testing.T) {
	each(t, func(s *scene) {
		a, b := s.proxy(), s.proxy()
		payload, open := s.gate()
		id := s.add("wait", payload)
		s.worker(settings{address: a.address + "," + b.address})
		s.running(id)
		if len(a.seen("progress")) == 0 {
			a = b
		}
		a.frozen.Store(true)
		open()
		s.ends(id, switchyard.TaskCompleted, 1)
	})
}

func TestWorker_exitsIfItsKeyIsWrong(t *testing.T) {
	each(t, func(s *scene) {
		worker := s.worker(settings{key: "swyd_wrong"})
		require.Positive(s, worker.exitCode())
		require.Contains(s, worker.Log(), reason.Unauthenticated)
	})
}

func TestWorker_servesAnOlderServerOrTakesNothingFromIt(t *testing.T) {
	each(t, func(s *scene) {
		p := s.proxy()
		p.age()
		id := s.add("echo", object{"value": 1})
		worker := s.worker(settings{address: p.address})
		s.until(id, "or the worker has ended", func(task *switchyard.TaskInfo) bool { return hasEnded(task) || !worker.Running() })
		if worker.Running() {
			s.is(id, switchyard.TaskCompleted, 1)
			return
		}
		require.Positive(s, worker.exitCode())
		require.Contains(s, worker.Log(), reason.UnknownFeature)
		s.is(id, switchyard.TaskReady, 0)
	})
}

func TestWorker_leavesUnknownKindsToOthers(t *testing.T) {
	each(t, func(s *scene) {
		unknown := s.add("unknown", object{})
		s.worker(settings{})
		s.ends(s.add("echo", object{"value": 1}), switchyard.TaskCompleted, 1)
		s.polled(true)
		s.is(unknown, switchyard.TaskReady, 0)
	})
}

func TestWorker_keepsTheLeaseOfAHandlerThatBlocksForThreeLeases(t *testing.T) {
	each(t, func(s *scene) {
		s.worker(settings{})
		s.polled(true)
		await.InTime(s, "one attempt is enough", time.Second, func(lease time.Duration) error {
			task := s.ended(s.add("block", object{"seconds": 3 * lease.Seconds()}, switchyard.Task{LeaseTime: lease, MaxAttempts: 1}))
			if task.State != switchyard.TaskCompleted {
				return fmt.Errorf("with leases of %v: %+v", lease, task.Attempts)
			}
			return nil
		})
	})
}

func TestWorker_reportsTheVerdictsOfHandlers(t *testing.T) {
	each(t, func(s *scene) {
		s.worker(settings{})
		inAnHour := func(task *switchyard.TaskInfo) bool { return task.RunAt.Sub(task.AddedAt) >= time.Hour }

		task := s.ends(s.add("throw", object{"message": "out of paper"}), switchyard.TaskDead, 3)
		require.Contains(s, task.LastError, "out of paper")

		task = s.ends(s.add("fail", object{"type": "Declined", "message": "no funds"}), switchyard.TaskDead, 1)
		require.Regexp(s, "^Declined: no funds", task.LastError)

		id := s.add("fail", object{"type": "Busy", "message": "later", "retry_after": 3600})
		s.until(id, "is retried in an hour", inAnHour)
		require.Equal(s, "Busy", s.is(id, switchyard.TaskRetrying, 1).Failure.Type)

		task = s.until(s.add("snooze", object{"seconds": 3600}), "runs in an hour", inAnHour)
		require.Zero(s, task.Attempt)
		require.Empty(s, task.LastError)
	})
}

func TestWorker_makesAnInvalidPayloadDeadAtOnce(t *testing.T) {
	each(t, func(s *scene) {
		s.worker(settings{})
		task := s.ends(s.add("typed", object{"record": object{"count": "many"}}), switchyard.TaskDead, 1)
		require.Equal(s, switchyard.FailureInvalidPayload, task.Failure.Type)
		require.Contains(s, task.Failure.Message, "count")

		added, err := s.client.Add(s.Context(), queue, switchyard.Task{Kind: "echo", Payload: []byte("\xff no JSON")})
		require.NoError(s, err)
		require.Equal(s, switchyard.FailureInvalidPayload, s.ends(added.ID, switchyard.TaskDead, 1).Failure.Type)
	})
}

func TestWorker_reportsProgressAndResumesFromACheckpoint(t *testing.T) {
	each(t, func(s *scene) {
		s.worker(settings{})
		id := s.add("sleep", object{"seconds": 3600})
		require.NotEmpty(s, s.running(id))
		require.Equal(s, 0.5, s.get(id).Progress.Fraction)

		task := s.ends(s.add("checkpoint", object{"value": object{"row": 7}}), switchyard.TaskCompleted, 2)
		require.JSONEq(s, `{"row": 7}`, string(task.Result.Data))
	})
}

func TestWorker_outlastsACrashOfAHandler(t *testing.T) {
	each(t, func(s *scene) {
		s.worker(settings{})
		task := s.ends(s.add("crash", object{}), switchyard.TaskCompleted, 2)
		require.Equal(s, s.language.crashType, task.Attempts[0].ErrorType)
	})
}
