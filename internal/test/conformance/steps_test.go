package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestSteps_runOnceThroughAKillAndKeepTheirKeysUntilARedriveFromThem(t *testing.T) {
	each(t, func(s *scene) {
		x := s.draft(step("a", object{"n": 1}), step("b", "é", gated), step("c", nil, permanent)).start(switchyard.Task{JSON: true, LeaseTime: 5 * time.Second, MaxAttempts: 25})
		first := s.worker(settings{})
		x.begins("b")
		first.Kill()
		x.open()
		s.worker(settings{})
		x.dies(1, "Declined", `step "c"`)
		x.deploy(step("a", 0), step("b", "new"), step("c", nil))
		require.NoError(s, s.client.RedriveFromStep(s.Context(), x.ref(), "b"))
		x.returns(`[{"n": 1}, "new", null]`)

		var want []string
		for _, name := range []string{"0:a", "0:b", "0:b", "0:c", "1:b", "1:c"} {
			want = append(want, uuid.NewSHA1(uuid.MustParse(x.id), []byte(name)).String())
		}
		_, keys := x.trace()
		require.Equal(s, want, keys)
	})
}

func TestSteps_loseNoSignalAroundTheStartOfAWait(t *testing.T) {
	each(t, func(s *scene) {
		x := s.script(receive("early"), receive("between"), receive("late"))
		x.signal("early", 1)
		p := s.proxy()
		p.next("release", func(e *exchange) {
			assert.NoError(s, s.client.Signal(s.Context(), x.ref(), "between", 2))
			pass(e)
		})
		s.worker(settings{address: p.address})
		x.waitsAt("late")
		producer := s.adapter(settings{})
		producer.manage(object{"op": "signal", "id": x.id, "name": "late", "value": object{"ok": true}})
		x.returns(`[1, 2, {"ok": true}]`)

		producer.send(object{"op": "signal", "id": x.id, "name": "afterwards", "value": 1})
		refusal := producer.receive()
		require.Equal(s, reason.TaskAlreadyCompleted, refusal.Reason)
		require.Contains(s, refusal.Error, "afterwards")
	})
}

func TestSteps_takeTheFirstOfSeveralSignalsAndKeepATimeout(t *testing.T) {
	each(t, func(s *scene) {
		x := s.script(object{"op": "receive", "name": "hasty", "seconds": 0.05}, object{"op": "receive", "name": "verdict", "signals": []string{"yes", "no"}}, receive("end"))
		s.worker(settings{})
		x.waitsAt("verdict")
		for i, name := range []string{"hasty", "no", "yes", "end"} {
			x.signal(name, i)
		}
		x.returns(`[null, ["no", 1], 3]`)
	})
}

func TestSteps_inParallelGetTheirOwnValuesInAnyOrder(t *testing.T) {
	each(t, func(s *scene) {
		x := s.script(parallel(step("slow", 1, gated), step("fast", 2)), receive("go"))
		s.worker(settings{})
		x.records("fast")
		x.open()
		x.waitsAt("go")
		x.deploy(parallel(step("fast", 0), step("slow", 0)), receive("go"))
		x.signal("go", true)
		x.returns(`[[2, 1], true]`)
		x.ran("slow", "fast")
	})
}

func TestSteps_besideWaitsFinishBeforeTheTaskIsSuspended(t *testing.T) {
	each(t, func(s *scene) {
		// The first step of the second branch holds back its waits until the other step is running.
		x := s.script(parallel(step("slow", 1, gated), catch(step("first", 0, object{"until": "go"}), parallel(nap("a", 0.05), nap("b", 0.05)))), step("last", 2))
		s.worker(settings{})
		x.begins("slow")
		require.NoError(s, os.WriteFile(filepath.Join(x.dir, "go"), nil, 0o600))
		x.records("first")
		s.is(x.id, switchyard.TaskLeased, 1)
		x.open()
		x.returns(`[[1, null], 2]`)
		x.ran("slow", "first", "last")
	})
}

func TestSteps_goOnAfterADeploy(t *testing.T) {
	each(t, func(s *scene) {
		x := s.script(step("kept", "text"), step("removed", 2), step("old name", 3), receive("go"))
		old := s.worker(settings{})
		x.waitsAt("go")
		old.terminate()
		require.Zero(s, old.exitCode())

		x.deploy(step("kept", 1, object{"integer": true}))
		x.signal("go", true)
		s.worker(settings{})
		x.dies(3, "InvalidStep", "kept")
		x.deploy(step("added", 0), step("kept", 1), step("renamed", 4), receive("go"))
		x.redrive()
		x.returns(`[0, "text", 4, true]`)
		x.ran("kept", "removed", "old", "added", "renamed")
	})
}

func TestSteps_aStoppingWorkerReleasesTheTaskAtTheNextOne(t *testing.T) {
	each(t, func(s *scene) {
		ops := []object{step("gate", 1, gated)}
		for i := range 2000 { // A child process may hear of the stop a moment later.
			ops = append(ops, step(fmt.Sprint(i), i))
		}
		x := s.script(ops...)
		w := s.worker(settings{})
		x.begins("gate")
		s.polled(true)
		w.terminate()
		s.polled(false)
		x.open()
		require.Zero(s, w.exitCode())
		s.is(x.id, switchyard.TaskReady, 0)
		x.records("gate")
	})
}

func TestSteps_cannotSwallowAWaitOrAnOrdinaryError(t *testing.T) {
	each(t, func(s *scene) {
		waits := s.script(catch(receive("go")), catch(step("after", 1)))
		fails := s.script(catch(step("charge", 1, ordinary)), catch(step("refund", 1, ordinary)), receive("go"))
		declined := s.script(catch(step("charge", 1, permanent)), step("refund", 2), nap("replay", 0.01))
		s.worker(settings{})
		waits.waitsAt("go")
		waits.ran()
		waits.signal("go", 1)
		waits.returns(`[null, null]`)
		waits.ran("after")
		// Only the error of the last attempt can be caught, and the next step has all attempts again.
		fails.waitsAt("go")
		fails.ran("charge", "charge", "charge", "refund", "refund", "refund")
		declined.returns(`["Declined", 2, null]`)
		declined.ran("charge", "refund")
	})
}

func TestSteps_aRedriveGoesOnWithACompensationThatHasFailed(t *testing.T) {
	each(t, func(s *scene) {
		x := s.script(catch(step("ship", 1, permanent)), step("refund", 2, permanent))
		s.worker(settings{})
		x.dies(1, "Declined", "refund")
		x.deploy(catch(step("ship", 1)), step("refund", 2))
		x.redrive()
		x.returns(`["Declined", 2]`)
		x.ran("ship", "refund", "refund")
	})
}

func TestSteps_aWorkerNamesTheOneWhoseFailureHasEndedTheTask(t *testing.T) {
	each(t, func(s *scene) {
		x := s.script(catch(step("ship", 1, permanent)), catch(step("same error", 1, permanent)), step("refund", 2), receive("go"))
		s.worker(settings{})
		x.waitsAt("go")
		x.deploy(step("ship", 1))
		x.signal("go", true)
		x.dies(1, "Declined", "ship")
		found, err := s.client.TaskService().GetTask(s.Context(), &v1.GetTaskRequest{Namespace: s.client.Namespace(), Queue: queue, Id: x.id})
		require.NoError(s, err)
		require.Equal(s, "ship", found.GetTask().GetRun().GetStandingFailure())
	})
}

func TestSteps_thatBreakARuleMakeTheTaskDeadAndLoseNothing(t *testing.T) {
	each(t, func(s *scene) {
		s.worker(settings{})
		for name, bad := range map[string]object{
			"first": step("first", 2),
			"large": step("large", strings.Repeat("x", 1<<20)),
			"inner": step("outer", 1, object{"ops": []object{step("inner", 1)}}),
			"ages":  nap("ages", 1e8),
		} {
			x := s.script(step("first", 1), catch(bad))
			x.dies(1, "InvalidStep", name)
			x.deploy(step("first", 3))
			x.redrive()
			x.returns(`[1]`)
		}
	})
}

func TestSteps_startEachChildOnceWhileAnswersAreLostAndCallersFillTheWorker(t *testing.T) {
	each(t, func(s *scene) {
		var all []*script
		for i := range 3 {
			add := object{"op": "add", "name": "note", "children": []object{child("echo", object{"value": "note"})}}
			all = append(all, s.script(gather("none"), gather("pages", child("echo", object{"value": i}), child("echo", object{"value": "b"})), catch(add, nap("replay", 0.01))))
		}
		p := s.proxy()
		p.next("record", loseResponse, pass, loseResponse, reset, pass, loseResponse)
		s.worker(settings{address: p.address, slots: 1})
		for i, x := range all {
			x.returns(fmt.Sprintf(`[[], [%d, "b"], null]`, i))
		}
		await.True(s, "all children have run", func() bool { return len(s.find(switchyard.TaskCompleted, "echo")) >= 9 })
		s.holds()
		require.Len(s, s.find(switchyard.TaskCompleted, "echo"), 9)
	})
}

func TestSteps_failWithTheRootCauseOrWhenAChildIsDropped(t *testing.T) {
	each(t, func(s *scene) {
		middle := s.draft(gather("inner", child("fail", object{"type": "Corrupt", "message": "page 7", "details": object{"page": 7}})))
		x := s.script(gather("outer", child("echo", object{"value": 1}), child("script", object{"dir": middle.dir})))
		dropped := s.script(catch(gather("lost", object{"kind": "echo", "payload": object{"value": 1}, "queue": "elsewhere"})))
		s.worker(settings{})
		failure := x.dies(1, "Corrupt", `step "outer"`)
		require.Contains(s, failure.Message, "page 7")
		require.JSONEq(s, `{"page": 7}`, string(failure.Details.Data))

		dropped.waitsAt("lost")
		await.True(s, "the child is purged", func() bool {
			n, _ := s.client.Queues().PurgeWith(s.Context(), "elsewhere", switchyard.PurgeOptions{})
			return n == 1
		})
		dropped.returns(`["Cancelled"]`)
	})
}

func TestSteps_readAJournalOfSeveralPages(t *testing.T) {
	each(t, func(s *scene) {
		var large []object
		for i := range 5 {
			large = append(large, step(fmt.Sprint(i), strings.Repeat("x", 900<<10)))
		}
		x := s.script(catch(large...), step("last", 1), nap("replay", 0.01))
		s.worker(settings{})
		x.returns(`[null, 1, null]`)
		x.ran("0", "1", "2", "3", "4", "last")
	})
}

func TestSteps_logEachLineOnceAndNeverFailOfTheLog(t *testing.T) {
	each(t, func(s *scene) {
		x := s.script(say("<b>one</b>"), step("a", 1, object{"ops": []object{say("two\nlines")}}, gated), nap("replay", 0.01), say("100%s"))
		p := s.proxy()
		p.next("log", loseResponse)
		s.worker(settings{address: p.address})
		reader := s.adapter(settings{})
		reader.send(object{"op": "log", "id": x.id})
		p.sees(2, "log")
		x.open()
		require.Equal(s, []string{"<b>one</b>", "two\nlines", "100%s"}, reader.receive().Lines)

		p.always(hang, "log")
		s.script(say("lost")).returns(`[null]`)
	})
}
