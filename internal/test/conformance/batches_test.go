package conformance

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
)

var withBatches = []string{"CONFORMANCE_BATCHES=1"}

const (
	batchTimeout = 2 * time.Second
	// beyondTimeout includes the time that the server allows for a report.
	beyondTimeout = batchTimeout + 1500*time.Millisecond
)

// outlastsItsTimeout waits until the first lease of a task has been extended after the server would have ended it.
func (s *scene) outlastsItsTimeout(id string) {
	s.Helper()
	s.until(id, "has outlasted its timeout", func(task *switchyard.TaskInfo) bool {
		return task.Attempt > 1 || hasEnded(task) || (len(task.Attempts) > 0 && task.LeaseDeadline.Sub(task.Attempts[0].StartedAt) > beyondTimeout+batchTimeout)
	})
	s.is(id, switchyard.TaskLeased, 1)
}

func TestBatch_fillsForLongerThanTheTimeoutOfItsTasks(t *testing.T) {
	each(t, func(s *scene) {
		s.worker(settings{env: withBatches})
		timed := switchyard.Task{JSON: true, Timeout: batchTimeout}
		first := s.add("batch", object{}, timed)
		s.outlastsItsTimeout(first)
		for _, id := range []string{first, s.add("batch", object{}, timed), s.add("batch", object{}, timed)} {
			require.Equal(s, "3", s.ends(id, switchyard.TaskCompleted, 1).Result.String())
		}
	})
}

func TestBatch_aTaskThatHasTimedOutKeepsItsLeaseUntilTheCallEnds(t *testing.T) {
	each(t, func(s *scene) {
		payload, open := s.gate()
		patient := switchyard.Task{JSON: true, Timeout: time.Hour}
		others := []string{s.add("batch", payload, patient), s.add("batch", object{}, patient)}
		s.worker(settings{env: withBatches, killAfter: 1})
		hasty := s.add("batch", object{}, switchyard.Task{JSON: true, Timeout: batchTimeout, MaxAttempts: 1, Key: "k"})
		s.running(others[0])
		s.outlastsItsTimeout(hasty)
		open()
		require.Equal(s, switchyard.FailureTimeout, s.ends(hasty, switchyard.TaskDead, 1).Failure.Type)
		for _, id := range others {
			require.Equal(s, "3", s.ends(id, switchyard.TaskCompleted, 1).Result.String())
		}
	})
}

func TestBatch_thatHangsTimesOutAndIsNotRetriedSingly(t *testing.T) {
	each(t, func(s *scene) {
		payload, _ := s.gate()
		timed := switchyard.Task{JSON: true, Timeout: batchTimeout, MaxAttempts: 1}
		ids := []string{s.add("batch", payload, timed), s.add("batch", object{}, timed), s.add("batch", object{}, timed)}
		s.worker(settings{env: withBatches})
		for _, id := range ids {
			require.Equal(s, switchyard.FailureTimeout, s.ends(id, switchyard.TaskDead, 1).Failure.Type)
		}
	})
}

func TestBatch_isRetriedSinglyAfterAnErrorButNotAfterASnooze(t *testing.T) {
	each(t, func(s *scene) {
		s.worker(settings{env: withBatches, valueKeys: oldKey})
		reader := s.adapter(settings{valueKeys: oldKey})
		once := switchyard.Task{JSON: true, MaxAttempts: 1}
		before := s.add("batch", object{}, once)
		bad := s.add("batch", object{"message": "a bad row"}, once)
		after := s.add("batch", object{}, once)
		require.Contains(s, s.ends(bad, switchyard.TaskDead, 1).LastError, "a bad row")
		for _, id := range []string{before, after} {
			require.JSONEq(s, "1", string(reader.do("await", id).Result))
			s.is(id, switchyard.TaskCompleted, 1)
		}
		for _, id := range []string{s.add("batch", object{}), s.add("batch", object{"seconds": 3600}), s.add("batch", object{})} {
			s.until(id, "is snoozed", func(task *switchyard.TaskInfo) bool { return task.State == switchyard.TaskDelayed })
		}
	})
}
