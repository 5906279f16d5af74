package conformance

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func nextMessage(name string) object {
	return object{"op": "message", "name": name, "signals": []string{"chat"}}
}
func firstOf(ops ...object) object { return object{"op": "first", "ops": ops} }

func (x *script) sendMessage(value any) {
	x.Helper()
	_, err := x.client.Send(x.Context(), x.ref(), "chat", value)
	require.NoError(x, err)
}

func TestSteps_waitTogether(t *testing.T) {
	each(t, func(s *scene) {
		x := s.script(parallel(receive("approved"), catch(nap("pause", 0.2), step("remind", 1)), gather("parts", child("echo", object{"value": 7}))))
		s.worker(settings{})
		x.records("remind")
		x.signal("approved", true)
		x.returns(`[[true, null, [7]]]`)
		x.ran("remind")
	})
}

func TestSteps_seeAWaitEndWhileAnotherStepRuns(t *testing.T) {
	each(t, func(s *scene) {
		x := s.script(parallel(step("long", 1, gated), catch(nap("pause", 0.2), step("remind", 1))))
		s.worker(settings{})
		x.records("remind")
		x.open()
		x.returns(`[[1, null]]`)
	})
}

func TestSteps_keepTheWinnerOfARaceAndTheMessageOfItsLoser(t *testing.T) {
	each(t, func(s *scene) {
		x := s.script(firstOf(nextMessage("lost"), receive("stop"), nap("deadline", 3600)), nextMessage("later"), nap("replay", 0.05))
		w := s.worker(settings{})
		x.waitsAt("deadline")
		w.terminate()
		require.Zero(s, w.exitCode())
		x.signal("stop", true)
		x.sendMessage("hello")
		s.worker(settings{})
		x.returns(`[1, ["chat", "hello"], null]`)
	})
}

func TestSteps_cancelTheChildrenThatHaveLostARace(t *testing.T) {
	each(t, func(s *scene) {
		x := s.script(firstOf(gather("ship", object{"kind": "echo", "payload": object{"value": 1}, "queue": "elsewhere"}), receive("stop")))
		s.worker(settings{})
		ready := func(want int64) func() bool {
			return func() bool {
				described, err := v1.NewQueueServiceClient(s.client.Conn()).DescribeQueue(s.Context(), &v1.DescribeQueueRequest{Namespace: s.client.Namespace(), Queue: "elsewhere"})
				return err == nil && described.GetCounts().GetReady() == want
			}
		}
		await.True(s, "the child is added", ready(1))
		x.signal("stop", true)
		x.returns(`[1]`)
		await.True(s, "the child is cancelled", ready(0))
	})
}

func TestSteps_matchChildrenByKindAndPayload(t *testing.T) {
	each(t, func(s *scene) {
		echo := func(value string) object { return child("echo", object{"value": value}) }
		x := s.script(gather("render", echo("a"), echo("b"), echo("c")), receive("go"))
		s.worker(settings{})
		x.waitsAt("go")
		x.deploy(gather("render", echo("c"), echo("changed"), echo("b")), receive("go"))
		x.signal("go", true)
		x.returns(`[["c", "a", "b"], true]`)
	})
}

func TestSteps_consumeEachMessageOnceAcrossAContinuation(t *testing.T) {
	each(t, func(s *scene) {
		second := s.draft(step("answer", 2), nextMessage("turn"), nextMessage("last"), receive("unread"))
		x := s.script(step("answer", 1), nextMessage("turn"), object{"op": "continue", "value": second.dir})
		producer := s.adapter(settings{})
		send := func(id string) object {
			return object{"op": "send", "id": x.id, "name": "chat", "value": id, "message_id": id}
		}
		for _, id := range []string{"one", "one", "two"} {
			producer.manage(send(id))
		}
		x.signal("unread", true)
		p := s.proxy()
		p.next("record", pass, loseResponse, pass, loseResponse)
		s.worker(settings{address: p.address})
		x.waitsAt("last")
		producer.manage(send("one"))
		producer.manage(send("three"))
		x.returns(`[2, ["chat", "two"], ["chat", "three"], true]`)
		_, before := x.trace()
		_, after := second.trace()
		require.NotEqual(s, before, after, "the idempotency key")

		producer.send(send("four"))
		require.Equal(s, reason.TaskAlreadyCompleted, producer.receive().Reason)
	})
}

func TestSteps_withAttemptsOfTheirOwnRaiseOnlyTheLastFailure(t *testing.T) {
	each(t, func(s *scene) {
		x := s.draft(catch(step("ship", 1, ordinary, object{"attempts": 3})), step("refund", 2)).start(switchyard.Task{JSON: true, MaxAttempts: 1})
		p := s.proxy()
		p.next("record", loseResponse)
		s.worker(settings{address: p.address})
		s.ends(x.id, switchyard.TaskCompleted, 1)
		x.ran("ship", "ship", "ship", "refund")
	})
}

func TestSteps_thatCompensateSurviveAKillInTheLastAttempt(t *testing.T) {
	each(t, func(s *scene) {
		like := switchyard.Task{JSON: true, MaxAttempts: 2, LeaseTime: 5 * time.Second, Retry: &switchyard.RetryPolicy{NoBackoff: true}}
		x := s.draft(catch(step("ship", 1, ordinary)), step("refund", 2, gated)).start(like)
		first := s.worker(settings{})
		x.begins("refund")
		first.Kill()
		x.open()
		s.worker(settings{})
		s.ends(x.id, switchyard.TaskCompleted, 1)
		x.ran("ship", "ship", "refund", "refund")
	})
}
