package conformance

import (
	"errors"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// endless has, for each kind that stops when it is told to, a payload that runs until then and one that ends at once.
var endless = map[string][2]object{
	"sleep": {{"seconds": 3600}, {"seconds": 0}},
	"wait":  {{"file": os.DevNull + "/never"}, {"file": os.DevNull}},
}

// startsWithTimeout adds a task with the shortest timeout within which its handler is seen to run.
func (s *scene) startsWithTimeout(kind string, payload object) (id string) {
	s.Helper()
	await.InTime(s, "the handler starts", time.Second, func(timeout time.Duration) error {
		id = s.add(kind, payload, switchyard.Task{Timeout: timeout, MaxAttempts: 1})
		if hasEnded(s.until(id, "has started", func(task *switchyard.TaskInfo) bool { return task.Progress != nil || hasEnded(task) })) {
			return errors.New("the timeout came first")
		}
		return nil
	})
	return id
}

func TestCancel_reachesTheHandlerThroughAWatch(t *testing.T) {
	eachProducer(t, func(s *scene) {
		p := s.proxy()
		p.always(hang, "extend")
		s.worker(settings{address: p.address, slots: 1})
		caller := s.adapter(settings{})
		for kind, payloads := range endless {
			id := s.add(kind, payloads[0])
			s.running(id)
			p.always(page(http.StatusBadGateway), "progress") // Its answer would tell of the cancellation too.
			caller.do("cancel", id)
			require.Equal(s, "cancelled", caller.do("await", id).State)
			// The only slot is free once the handler has stopped.
			s.ends(s.add(kind, payloads[1]), switchyard.TaskCompleted, 1)
			p.always(pass, "progress")
		}
	})
}

func TestTimeout_stopsTheHandlerWithoutWordFromTheServer(t *testing.T) {
	each(t, func(s *scene) {
		p := s.proxy()
		p.always(hang, "watch")
		s.worker(settings{address: p.address, slots: 1})
		s.polled(true)
		for kind, payloads := range endless {
			task := s.ends(s.startsWithTimeout(kind, payloads[0]), switchyard.TaskDead, 1)
			require.Equal(s, switchyard.FailureTimeout, task.Failure.Type)
			s.ends(s.add(kind, payloads[1]), switchyard.TaskCompleted, 1)
		}
		p.sees(1, "fail")
	})
}

func TestTimeout_killsAnEndlessLoopWhileBystandersKeepTheirAttempts(t *testing.T) {
	each(t, func(s *scene) {
		s.worker(settings{killAfter: 1})
		payload, open := s.gate()
		bystander := s.add("wait", payload)
		process := s.running(bystander)
		task := s.ends(s.startsWithTimeout("spin", object{}), switchyard.TaskDead, 1)
		require.Equal(s, switchyard.FailureTimeout, task.Failure.Type)
		await.True(s, "the process of the loop has ended", func() bool { return !exists(process) })
		open()
		s.ends(bystander, switchyard.TaskCompleted, 1)
	}, kills)
}

func TestSIGTERM_leavesNoTaskLeasedToAnInterruptedPoll(t *testing.T) {
	each(t, func(s *scene) {
		worker := s.worker(settings{})
		s.polled(true)
		var ids []string
		for i := range 40 {
			if i == 10 {
				worker.terminate()
			}
			ids = append(ids, s.add("echo", object{"value": i}))
		}
		require.Zero(s, worker.exitCode())
		s.polled(false)
		for _, id := range ids {
			if s.get(id).State == switchyard.TaskCompleted {
				s.is(id, switchyard.TaskCompleted, 1)
			} else {
				s.is(id, switchyard.TaskReady, 0)
			}
		}
	})
}

func TestSIGTERM_letsHandlersFinishAndTakesNoMore(t *testing.T) {
	each(t, func(s *scene) {
		worker := s.worker(settings{})
		payload, open := s.gate()
		id := s.add("wait", payload)
		s.running(id)
		s.polled(true)
		worker.terminate()
		s.polled(false)
		late := s.add("wait", endless["wait"][0])
		open()
		require.Zero(s, worker.exitCode())
		s.is(id, switchyard.TaskCompleted, 1)
		s.is(late, switchyard.TaskReady, 0)
	})
}

func TestSIGTERM_givesBackWhatOutlastsTheStopTimeout(t *testing.T) {
	each(t, func(s *scene) {
		worker := s.worker(settings{stopTimeout: 1})
		var ids []string
		for kind, payloads := range endless {
			ids = append(ids, s.add(kind, payloads[0]))
			s.running(ids[len(ids)-1])
		}
		worker.terminate()
		worker.exitCode()
		for _, id := range ids {
			s.is(id, switchyard.TaskReady, 0)
		}
	})
}

func TestSIGKILL_leavesNoChildAndTheTasksComeBack(t *testing.T) {
	each(t, func(s *scene) {
		worker := s.worker(settings{})
		payload, open := s.gate()
		id := s.add("wait", payload, switchyard.Task{LeaseTime: time.Second, MaxAttempts: switchyard.UnlimitedAttempts})
		s.running(id)
		// A child that is blocked cannot notice by itself that its parent is gone.
		s.until(s.add("block", object{"seconds": 2 * await.Limit.Seconds()}), "is leased", func(task *switchyard.TaskInfo) bool { return task.Attempt > 0 })
		require.True(s, worker.end(os.Kill), "a child has outlived the worker")
		s.until(id, "is ready again", func(task *switchyard.TaskInfo) bool { return task.State == switchyard.TaskReady })
		open()
		s.worker(settings{})
		require.Equal(s, switchyard.TaskCompleted, s.ended(id).State)
	})
}
