package conformance

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// script is a task of the kind "script".
type script struct {
	*scene
	id, dir string
}

func step(name string, value any, more ...object) object {
	op := object{"op": "run", "name": name, "value": value}
	for _, fields := range more {
		maps.Copy(op, fields)
	}
	return op
}

func nap(name string, seconds float64) object {
	return object{"op": "sleep", "name": name, "seconds": seconds}
}
func receive(name string) object    { return object{"op": "receive", "name": name} }
func parallel(ops ...object) object { return object{"op": "parallel", "ops": ops} }
func catch(ops ...object) object    { return object{"op": "catch", "ops": ops} }
func say(text string) object        { return object{"op": "log", "value": text} }
func child(kind string, payload object) object {
	return object{"kind": kind, "payload": payload, "queue": queue}
}

func gather(name string, children ...object) object {
	return object{"op": "gather", "name": name, "children": append([]object{}, children...)}
}

var ordinary, permanent, gated = object{"fail": "ordinary"}, object{"fail": "permanent"}, object{"until": "open"}

// draft returns a script that has no task yet.
func (s *scene) draft(ops ...object) *script {
	x := &script{scene: s, dir: s.TempDir()}
	x.deploy(ops...)
	return x
}

func (s *scene) script(ops ...object) *script { return s.draft(ops...).start() }

func (x *script) start(like ...switchyard.Task) *script {
	x.id = x.add("script", object{"dir": x.dir}, like...)
	return x
}

func (x *script) deploy(ops ...object) {
	next := filepath.Join(x.dir, "next")
	require.NoError(x, os.WriteFile(next, []byte(x.json(ops)), 0o600))
	require.NoError(x, os.Rename(next, filepath.Join(x.dir, "script.json")))
}

// open lets the gated steps end.
func (x *script) open() { require.NoError(x, os.WriteFile(filepath.Join(x.dir, "open"), nil, 0o600)) }

func (x *script) ref() switchyard.TaskRef { return switchyard.TaskRef{Queue: queue, ID: x.id} }

func (x *script) signal(name string, value any) {
	x.Helper()
	require.NoError(x, x.client.Signal(x.Context(), x.ref(), name, value))
}

// trace returns the name and the key of each start of a step.
func (x *script) trace() (names, keys []string) {
	data, _ := os.ReadFile(filepath.Join(x.dir, "trace")) // It is missing before the first.
	for line := range strings.Lines(string(data)) {
		name, key, _ := strings.Cut(strings.TrimSpace(line), " ")
		names, keys = append(names, name), append(keys, key)
	}
	return names, keys
}

func (x *script) ran(want ...string) {
	x.Helper()
	names, _ := x.trace()
	require.ElementsMatch(x, want, names)
}

func (x *script) begins(name string) {
	x.Helper()
	await.True(x, "step "+name+" has begun", func() bool { names, _ := x.trace(); return slices.Contains(names, name) })
}

func (x *script) records(name string) {
	x.Helper()
	await.True(x, "step "+name+" is recorded", func() bool {
		list, err := x.client.StepService().ListSteps(x.Context(), &v1.ListStepsRequest{Namespace: x.client.Namespace(), Queue: queue, Id: x.id})
		return err == nil && slices.ContainsFunc(list.Steps, func(s *v1.Step) bool { return s.Name == name })
	})
}

func (x *script) waitsAt(name string) {
	x.Helper()
	x.until(x.id, "waits at "+name, func(task *switchyard.TaskInfo) bool { return task.WaitingAt == name })
}

func (x *script) returns(want string) {
	x.Helper()
	require.JSONEq(x, want, string(x.ends(x.id, switchyard.TaskCompleted, 1).Result.Data))
}

// dies checks the type of the task's last error, and that it names a step.
func (x *script) dies(attempts int, kind, step string) *switchyard.Failure {
	x.Helper()
	failure := x.ends(x.id, switchyard.TaskDead, attempts).Failure
	require.Equal(x, kind, failure.Type)
	require.Contains(x, failure.Message, step)
	return failure
}

func (x *script) redrive() {
	x.Helper()
	_, err := x.client.Queues().RedriveDead(x.Context(), queue, switchyard.Redrive{IDs: []string{x.id}})
	require.NoError(x, err)
}
