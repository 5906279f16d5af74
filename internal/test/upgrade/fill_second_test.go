package upgrade

import (
	"encoding/json"
	"fmt"

	"github.com/google/uuid"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// The features that the second release brought.

func (f *filler) quotas(namespace string) {
	f.call("NamespaceService/CreateNamespace", fmt.Sprintf(`{"namespace":%q,"quotas":{"queues":100,"tasks":10000,"bytes":100000000,
		"addsPerSecond":10000,"pollsPerSecond":10000,"connections":100,"inFlightAdds":100,"inFlightPolls":100,
		"partitionsPerQueue":8,"stickyQueuesPerQueue":3,"schedulesPerQueue":5}}`, namespace))
	f.question("NamespaceService/DescribeNamespace", fmt.Sprintf(`{"namespace":%q}`, namespace))
	f.step("QueueService/CreateQueue", queue{Namespace: namespace, Queue: "too-wide"}.request(`"config":{"partitions":9}`), `{"refused":"ResourceExhausted"}`)
}

// inTurn adds tasks with one key, of which each has to wait for the one before.
func (f *filler) inTurn(q queue, key string) {
	var before []string
	for range 3 {
		t := f.add(q, fmt.Sprintf(`"kind":"k","key":%q`, key))
		t.After, before = before, []string{t.ID}
	}
}

// keys leaves a key at its limit, and ordered groups behind a lease, behind a dead task and behind nothing.
func (f *filler) keys(namespace string) {
	q := f.create(namespace, "keys", `"partitions":2,"concurrency":50,"keyConcurrency":1,"keyOverrides":[{"key":"wide","concurrency":2}],
		"maxLength":1000,"dropOldest":true,"deadMaxAge":"`+ages+`","deadMaxCount":100`)
	f.inTurn(q, "narrow")
	f.take(q, ages)
	f.add(q, `"kind":"text","key":"wide","payload":"aGk=","payloadFormat":"PAYLOAD_FORMAT_TEXT"`)
	f.add(q, `"kind":"json","key":"wide","payload":"e30=","payloadFormat":"PAYLOAD_FORMAT_JSON"`)

	q = f.create(namespace, "ordered", `"partitions":2,"ordered":true`)
	f.inTurn(q, "ann")
	f.take(q, ages)
	f.inTurn(q, "ben")
	f.dead(f.fail(q, `"error":"blocks its group","notRetryable":true`))
	f.inTurn(q, "cy")
	f.call("QueueService/UpdateQueue", q.request(`"config":{"partitions":4},"updateMask":"partitions"`))
	f.inTurn(q, "di")

	f.inTurn(f.create(namespace, "skipping", `"ordered":true,"skipDead":true`), "ann")
}

// unique leaves a value in each mode.
func (f *filler) unique(namespace string) {
	q := f.create(namespace, "unique", "")
	merges := func(fields string, into *task) {
		f.step("TaskService/AddTasks", q.request(`"tasks":[{%s}]`, fields), fmt.Sprintf(`{"results":[{"merged":true,"id":%q}]}`, into.ID))
	}

	f.add(q, `"kind":"k","unique":{"value":"window","window":"`+ages+`"}`)
	merges(`"kind":"k","unique":{"value":"window","window":"60s"}`, f.finish(q))

	const again = `"kind":"k","unique":{"value":"again","mode":"MODE_RUN_AGAIN"}`
	f.add(q, again)
	running := f.take(q, ages)
	f.add(q, again).After = []string{running.ID}

	for _, fields := range []string{`"kind":"k","key":"ann","unique":{"value":"first"}`, `"kind":"k","unique":{"value":"start","untilStarted":true}`} {
		merges(fields, f.add(q, fields))
	}
	replaced := func(unique string) *task {
		t := f.add(q, `"kind":"k","payload":"AQ==","unique":`+unique)
		f.send(q, `"kind":"k","payload":"Ag==","unique":`+unique)
		t.Content["payload"] = "Ag=="
		return t
	}
	replaced(`{"value":"replace","mode":"MODE_REPLACE"}`)
	f.waits(replaced(`{"value":"debounce","mode":"MODE_DEBOUNCE","debounce":"` + ages + `","maxDelay":"` + ages + `"}`))
}

// schedules leaves one that starts in ages, and a paused one. Each is run by hand before and after the upgrade.
func (f *filler) schedules(namespace string) {
	q := f.create(namespace, "timed", "")
	const content = `{"kind":"report","payload":"AQ==","headers":{"a":"b"},"priority":2}`
	adds := func(id string) *task {
		t := &task{queue: q, ID: id, Content: decode(f.t, content).(map[string]any)}
		f.Tasks = append(f.Tasks, t)
		return t
	}
	for i, spec := range []string{
		`"cron":"30 3 1 * *","timeZone":"Europe/Berlin","startAt":"2070-01-01T00:00:00Z","endAt":"2080-01-01T00:00:00Z","jitter":"60s","overlap":"OVERLAP_SKIP"`,
		`"every":"86400s","missed":"MISSED_ALL","maxMissed":3,"grace":"120s"`,
	} {
		name := fmt.Sprint("schedule-", i)
		f.call("ScheduleService/PutSchedule", q.request(`"name":%q,"spec":{%s,"task":%s}`, name, spec, content))
		adds(f.call("ScheduleService/RunSchedule", q.request(`"name":%q`, name)).(*v1.RunScheduleResponse).TaskId)
	}
	// The first has to know that its last task still waits.
	f.step("ScheduleService/RunSchedule", q.request(`"name":"schedule-0"`), `{"refused":"FailedPrecondition"}`)
	id := uuid.Must(uuid.NewV7()).String()
	f.step("ScheduleService/RunSchedule", q.request(`"name":"schedule-1","taskId":%q`, id), `{}`)
	adds(id).Later = true
	f.call("ScheduleService/PauseSchedule", q.request(`"name":"schedule-1"`))
	f.question("ScheduleService/ListSchedules", q.request(""))
}

// dependencies leaves tasks that wait for those of another queue: by name, in a batch that has begun, and in an open one.
func (f *filler) dependencies(namespace string) {
	parents, children := f.create(namespace, "parents", `"partitions":2`), f.create(namespace, "children", "")
	waiting := func(fields string, of ...*task) *task {
		var refs []map[string]string
		var ids []string
		for _, parent := range of {
			refs, ids = append(refs, map[string]string{"queue": parent.Queue, "id": parent.ID}), append(ids, parent.ID)
		}
		t := f.add(children, fields+`,"after":`+encode(refs))
		t.After = ids
		return t
	}
	member := func(final *task) {
		final.After = append(final.After, f.add(parents, fmt.Sprintf(`"kind":"member","batch":{"queue":"children","id":%q}`, final.ID)).ID)
	}

	child := waiting(`"kind":"child"`, f.add(parents, `"kind":"parent"`), f.add(parents, `"kind":"parent"`))
	waiting(`"kind":"grandchild","ignoreFailedDependencies":true`, child)
	f.finish(parents)
	f.take(parents, ages)

	final := f.add(children, `"kind":"final","batchSize":3`)
	member(final)
	f.finish(parents)

	orphan := waiting(`"kind":"orphan"`, f.add(parents, `"kind":"parent"`))
	f.dead(f.fail(parents, `"error":"takes its child along","notRetryable":true`))
	f.reaches(orphan, v1.TaskState_TASK_STATE_DEAD)
	if !f.since(third) { // From then on it returns with its parent.
		f.dead(orphan)
	}

	member(final)
	member(final)
	open := f.add(children, `"kind":"open","batchSize":-1`)
	member(open)
	f.step("TaskService/CloseBatch", children.request(`"id":%q,"size":1`, open.ID), `{}`)
}

// failures leaves a dead letter, a history of attempts, and error groups with marks.
func (f *filler) failures(namespace string) {
	letters := f.create(namespace, "letters", "")
	q := f.create(namespace, "failing", `"deadLetterQueue":"letters","retry":{"noBackoff":true},"maxAttempts":-1`)
	f.add(q, `"kind":"letter","payload":"AQ=="`)
	letter := f.fail(q, `"error":"fatal","notRetryable":true`)
	letter.queue = letters
	f.reaches(letter, v1.TaskState_TASK_STATE_READY)

	f.add(q, `"kind":"tried"`)
	f.fail(q, `"error":"first failure"`)
	f.take(q, "0.1s")
	f.waits(f.fail(q, `"error":"third failure","retryDelay":"`+ages+`"`))

	states := queue{Namespace: namespace, Queue: "states"}
	groups := f.call("QueueService/ListErrorGroups", states.request("")).(*v1.ListErrorGroupsResponse).Groups
	for i, action := range []string{"ACTION_RESOLVE", "ACTION_IGNORE"} {
		f.call("QueueService/UpdateErrorGroup", states.request(`"id":%q,"action":%q`, groups[i].Id, action))
	}
	f.question("QueueService/ListErrorGroups", states.request(`"includeHidden":true`))
}

// operations leaves one that is done.
func (f *filler) operations(namespace string) {
	q := f.create(namespace, "changed", "")
	f.add(q, `"kind":"k"`).Content["priority"] = 1.0
	f.call("QueueService/UpdateTasks", q.request(`"operationId":"urgent","filter":{"kinds":["k"]},"action":"TASK_ACTION_SET_PRIORITY","priority":1`))
	await.True(f.t, "the operation is done", func() bool { return f.operation(q, "urgent").State == v1.Operation_STATE_DONE })
	f.question("QueueService/ListOperations", q.request(""))
}

// runningOperation starts to move tasks, so slowly that today's program has to move most of them.
func (f *filler) runningOperation() {
	from, to := queue{Namespace: "moving", Queue: "from"}, queue{Namespace: "moving", Queue: "to"}
	f.call("QueueService/CreateQueue", to.request(""))
	for range 6 {
		f.add(from, `"kind":"moved"`).queue = to
	}
	f.call("QueueService/UpdateTasks", from.request(`"operationId":"move","all":true,"action":"TASK_ACTION_MOVE","toQueue":"to","rateLimit":2`))
	await.True(f.t, "the operation has begun", func() bool { return f.operation(from, "move").Changed > 0 })
}

func (f *filler) operation(q queue, id string) *v1.Operation {
	return f.call("QueueService/GetOperation", q.request(`"id":%q`, id)).(*v1.GetOperationResponse).Operation
}

// accessKeys leaves a key with few rights, and a revoked one.
func (f *filler) accessKeys(namespace string) {
	create := func(name string) *v1.CreateKeyResponse {
		return f.call("AccessService/CreateKey", fmt.Sprintf(`{"name":"%s-%s","validFor":%q,
			"grants":[{"rights":["RIGHT_READ"],"namespace":%[1]q,"queues":["pause*"]}]}`, namespace, name, ages)).(*v1.CreateKeyResponse)
	}
	reader, revoked := create("reader"), create("revoked")
	f.call("AccessService/RevokeKey", fmt.Sprintf(`{"id":%q}`, revoked.Key.Id))
	for _, key := range []string{reader.Secret, revoked.Secret} {
		for _, name := range []string{"paused", "states"} {
			request := queue{Namespace: namespace, Queue: name}.request("")
			f.Answers = append(f.Answers, exchange{Method: "QueueService/DescribeQueue", Request: json.RawMessage(request), Key: key})
		}
	}
	f.question("AccessService/ListKeys", `{}`)
}
