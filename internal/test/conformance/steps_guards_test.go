package conformance

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func address(wait string) object { return object{"op": "address", "name": wait} }

func renamed(name, former string) object {
	return object{"op": "renamed", "name": name, "value": former}
}

func finish(name string) object { return object{"op": "finish", "name": name} }

// traced returns the distinct keys that a step has had, or the distinct addresses.
func (x *script) traced(name string) (distinct []string) {
	names, keys := x.trace()
	for i := range names {
		if names[i] == name && !slices.Contains(distinct, keys[i]) {
			distinct = append(distinct, keys[i])
		}
	}
	return distinct
}

func (x *script) answer(address string, value any) switchyard.Signaled {
	x.Helper()
	told, err := x.client.Answer(x.Context(), x.ref(), address, value)
	require.NoError(x, err)
	return told
}

func TestSteps_giveEachWaitAnAddressOfItsOwn(t *testing.T) {
	each(t, func(s *scene) {
		next := s.draft(address("approve"), receive("approve"), receive("end"))
		x := s.script(address("approve"), firstOf(receive("approve"), receive("skip")), object{"op": "continue", "value": next.dir})
		w := s.worker(settings{})
		x.waitsAt("approve")
		w.terminate()
		require.Zero(s, w.exitCode())
		old := x.traced("address")[0]
		x.signal("skip", true)
		require.True(s, x.answer(old, "after the race").Late)
		told, err := x.client.SendSignal(x.Context(), x.ref(), "approve", "by name")
		require.NoError(s, err)
		require.True(s, told.Late)

		s.worker(settings{})
		next.id = x.id
		next.begins("address")
		next.waitsAt("approve")
		require.True(s, x.answer(old, "an old link").Late)
		require.True(s, x.answer(next.traced("address")[0], "its own").Received)
		x.signal("end", 1)
		x.returns(`[null, "its own", 1]`)
	})
}

func TestSteps_keepTheirOutcomesKeysAndAddressesWhileRenamedCodeTakesTurnsWithTheOld(t *testing.T) {
	each(t, func(s *scene) {
		version := func(charge, ship, approve string, declared ...object) []object {
			return append(declared, step(charge, 1), address(approve), receive("one"), step(ship, 2), receive(approve), receive("two"), receive("three"))
		}
		old := version("charge", "ship", "approve")
		current := version("pay", "send", "confirm", renamed("pay", "charge"), renamed("send", "ship"), renamed("confirm", "approve"))
		x := s.script(old...)
		s.worker(settings{})
		x.waitsAt("one")
		x.deploy(current...)
		x.signal("one", 0)
		x.waitsAt("confirm")
		x.deploy(old...)
		require.True(s, x.answer(x.traced("address")[0], "yes").Received)
		x.waitsAt("two")
		x.deploy(current...)
		x.signal("two", 0)
		x.signal("three", 0)
		x.returns(`[null, null, null, 1, null, 0, 2, "yes", 0, 0]`)
		names, _ := x.trace()
		require.Equal(s, []string{"charge", "send"}, slices.DeleteFunc(names, func(name string) bool { return name == "address" }))
		require.Len(s, x.traced("address"), 1)
	})
}

func TestSteps_warnOfAnUndeclaredRenameBeforeAContinuationHidesIt(t *testing.T) {
	each(t, func(s *scene) {
		again := object{"op": "continue", "value": s.draft(receive("end")).dir}
		x := s.script(step("charge", 1), receive("go"), again)
		s.worker(settings{})
		x.waitsAt("go")
		x.deploy(step("pay", 1), receive("go"), again)
		x.signal("go", true)
		x.waitsAt("end")
		got, err := s.client.TaskService().GetTask(s.Context(), &v1.GetTaskRequest{Namespace: s.client.Namespace(), Queue: queue, Id: x.id})
		require.NoError(s, err)
		require.Regexp(s, "finished without.*charge|charge.*finished without", got.GetTask().GetRun().GetWorkerWarnings())
	})
}

func TestSteps_discardALateSignalThatHasTheNewNameOfItsWait(t *testing.T) {
	each(t, func(s *scene) {
		again := object{"op": "continue", "value": s.draft(receive("confirm")).dir}
		x := s.script(object{"op": "receive", "name": "approve", "seconds": 0.01}, receive("go"), again)
		s.worker(settings{})
		x.waitsAt("go")
		x.deploy(renamed("confirm", "approve"), receive("confirm"), receive("go"), again)
		x.signal("confirm", "late")
		x.signal("go", true)
		x.waitsAt("confirm")
		x.signal("confirm", "its own")
		x.returns(`["its own"]`)
	})
}

func TestSteps_finishOnlyWithNoMessageUnread(t *testing.T) {
	each(t, func(s *scene) {
		x := s.script(finish("early"), nextMessage("read"), finish("done"), step("last", 1, gated))
		x.sendMessage("hello")
		s.worker(settings{})
		x.begins("last")
		_, err := x.client.Send(x.Context(), x.ref(), "chat", "too late")
		require.ErrorIs(s, err, switchyard.ErrTaskFinishing)
		x.open()
		x.returns(`[false, ["chat", "hello"], true, 1]`)
	})
}

func TestSteps_gatherMoreChildrenThanOneRecordTakes(t *testing.T) {
	each(t, func(s *scene) {
		const count = 2100
		var children []object
		for i := range count {
			children = append(children, object{"kind": "echo", "payload": object{"value": i}, "queue": "elsewhere"})
		}
		x := s.script(gather("all", children...))
		s.worker(settings{})
		x.waitsAt("all")
		got, err := s.client.TaskService().GetTask(s.Context(), &v1.GetTaskRequest{Namespace: s.client.Namespace(), Queue: queue, Id: x.id})
		require.NoError(s, err)
		require.EqualValues(s, count+1, got.GetTask().GetRun().GetSteps())
	})
}
