package upgrade

import (
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// The features that the fifth release brought. Its encrypted and offloaded values are in values_test.go.

const keptForAges = `"keepCompleted":"` + ages + `"`

// kept is drop for a task that has ended, and that its queue keeps whole.
func (f *filler) kept(t *task, state v1.TaskState) {
	f.reaches(t, state)
	f.drop(t)
	f.question("TaskService/GetTask", t.request(`"id":%q`, t.ID))
}

// history leaves kept tasks that have ended in each way, their unique values, earlier attempts, and the statistics of kinds.
func (f *filler) history(namespace string) {
	letters := f.create(namespace, "history-letters", "")
	q := f.create(namespace, "history", `"partitions":1,`+keptForAges)
	named := func(name, fields string) *task {
		t := f.add(q, fmt.Sprintf(`"kind":%q,"payload":%s,"jsonBytes":true,%s`, name, encode([]byte(`{"name":"Zoë"}`)), fields))
		f.question("TaskService/FindTasks", q.request(`"unique":%q`, name))
		return t
	}

	completed := named("completed", `"unique":{"value":"completed"}`)
	f.fail(q, `"error":"before the redrive","notRetryable":true`)
	f.call("QueueService/RedriveDeadTasks", q.request(`"ids":[%q]`, completed.ID))
	f.returns(q, yes)
	f.step("TaskService/FindTasks", q.request(`"unique":"completed"`), fmt.Sprintf(`{"tasks":[{"id":%q}]}`, completed.ID))
	f.step("TaskService/GetTask", q.request(`"id":%q`, completed.ID),
		`{"task":{"earlier":{"attempts":[{"error":"before the redrive"}],"redrives":[{"attempts":1}]}}}`)

	cancelled := named("cancelled", `"unique":{"value":"cancelled"}`)
	f.call("TaskService/CancelTask", q.request(`"id":%q`, cancelled.ID))
	f.kept(cancelled, v1.TaskState_TASK_STATE_CANCELLED)

	f.kept(named("expired", `"unique":{"value":"expired"},"timeToLive":"1s"`), v1.TaskState_TASK_STATE_EXPIRED)

	const replaces = `"unique":{"value":"replaced","mode":"MODE_REPLACE"}`
	named("replaced", replaces)
	outdated := f.fail(q, `"error":"once","retryDelay":"`+ages+`"`)
	f.add(q, `"kind":"newer",`+replaces)
	f.kept(outdated, v1.TaskState_TASK_STATE_SUPERSEDED)

	f.step("TaskService/SearchTasks", q.request(`"text":"zoë"`),
		`{"tasks":[{"kind":"replaced"},{"kind":"expired"},{"kind":"cancelled"},{"kind":"completed"}]}`)
	f.Steps = append(f.Steps, exchange{
		Method:  "QueueService/ListKindStats",
		Request: []byte(q.request(`"kind":"completed","hours":720`)),
		Answer:  decode(f.t, `{"kinds":[{"total":{"runs":"2","completed":"1","failed":"1","dead":"1"}}]}`),
		Until:   time.Now().UTC().AddDate(0, 0, 28),
	})

	// One dead letter stays away, and the other has come back to its earlier attempts.
	q = f.create(namespace, "history-moved", `"partitions":1,"deadLetterQueue":"history-letters","limitDeadRuns":true,`+keptForAges)
	die := func(kind string) *task {
		f.add(q, fmt.Sprintf(`"kind":%q`, kind))
		t := f.fail(q, `"error":"fatal","notRetryable":true`)
		t.queue = letters
		f.reaches(t, v1.TaskState_TASK_STATE_READY)
		return t
	}
	away := die("away")
	f.question("TaskService/GetTask", q.request(`"id":%q`, away.ID))
	back := die("back")
	f.update(letters, "return", `"filter":{"kinds":["back"]},"action":"TASK_ACTION_MOVE","toQueue":"history-moved"`)
	back.queue = q
	f.reaches(back, v1.TaskState_TASK_STATE_READY)
	f.step("TaskService/GetTask", q.request(`"id":%q`, back.ID), `{"task":{"earlier":{"attempts":[{"error":"fatal"}]}}}`)
}

// update lets an operation change one task.
func (f *filler) update(q queue, id, fields string) {
	f.call("QueueService/UpdateTasks", q.request(`"operationId":%q,%s`, id, fields))
	await.True(f.t, "the operation is done", func() bool { return f.operation(q, id).State == v1.Operation_STATE_DONE })
	require.EqualValues(f.t, 1, f.operation(q, id).Changed)
	f.question("QueueService/ListOperations", q.request(""))
}

// recordParallel records a step by the rules of parallel waits, and returns the journal's order.
func (f *filler) recordParallel(t *task, fields string) int32 {
	request := t.request(`"records":[{"leaseToken":%s,"journalVersion":2,%s}]`, encode(t.Lease), fields)
	t.JournalVersion = 2
	return f.call("StepService/RecordSteps", request).(*v1.RecordStepsResponse).Results[0].GetOrder()
}

// beginParallelRun is beginRun for a journal of version 2.
func (f *filler) beginParallelRun(q queue, fields string) *task {
	f.add(q, fields)
	t := f.take(q, ages)
	f.recordParallel(t, `"name":"charge","value":`+receipt)
	const lines = `[{"text":"charging","step":"charge","stepAttempt":2}]`
	f.call("StepService/AppendLogs", q.request(`"batches":[{"leaseToken":%s,"id":"first","restarted":true,"lines":%s}]`, encode(t.Lease), lines))
	f.question("StepService/ListSteps", q.request(`"id":%q`, t.ID))
	f.question("StepService/ReadLog", q.request(`"id":%q`, t.ID))
	return t
}

func (f *filler) release(t *task) {
	f.call("TaskService/ReleaseTasks", t.request(`"leaseTokens":[%s]`, encode(t.Lease)))
	t.Lease = nil
}

// suspendParallel begins waits that do not time out, and releases the task.
func (f *filler) suspendParallel(t *task, waits ...string) {
	var order int32
	for _, wait := range waits {
		order = f.recordParallel(t, wait+`,"wait":"`+ages+`"`)
	}
	f.recordParallel(t, fmt.Sprintf(`"suspendAfter":%d`, order))
	f.release(t)
	f.reaches(t, v1.TaskState_TASK_STATE_HELD)
}

// parallelWaits leaves a task with several open waits, one with an abandoned step and a step between its own attempts, one
// that has continued, and one that passes its priority on.
func (f *filler) parallelWaits(namespace string) {
	q := f.create(namespace, "parallel", `"partitions":1`)

	racing := f.beginParallelRun(q, `"kind":"racing"`)
	f.suspendParallel(racing, `"name":"deadline","type":"STEP_TYPE_SLEEP"`,
		`"name":"left","type":"STEP_TYPE_RECEIVE"`, `"name":"right","type":"STEP_TYPE_RECEIVE"`)
	f.question("TaskService/ListTasks", q.request(`"filter":{"step":"left"}`))
	for _, name := range []string{"right", "left"} {
		f.step("StepService/SignalTask", q.request(`"id":%q,"name":%q,"value":%s`, racing.ID, name, yes), `{"received":true}`)
	}
	f.resumesWith(racing, `{"name":"deadline","state":"STEP_STATE_WAITING"},{"name":"left","order":3},{"name":"right","order":2}`)

	patient := f.beginParallelRun(q, `"kind":"patient"`)
	f.recordParallel(patient, `"name":"quote","abandoned":true,"elapsed":"2s"`)
	f.recordParallel(patient, `"name":"ship","error":{"type":"CourierDown","message":"no answer"},"maxAttempts":3,"attempt":1,`+
		`"retry":{"initialBackoff":"`+ages+`","maxBackoff":"`+ages+`"}`)
	f.suspendParallel(patient, `"name":"go","type":"STEP_TYPE_RECEIVE"`)
	f.step("StepService/SignalTask", q.request(`"id":%q,"name":"go"`, patient.ID), `{"received":true}`)
	f.resumesWith(patient, `{"name":"quote","state":"STEP_STATE_ABANDONED","elapsed":"2s"},`+
		`{"name":"ship","state":"STEP_STATE_WAITING","failures":1},{"name":"go","state":"STEP_STATE_COMPLETED"}`)

	// Both tasks are ready by then, and only a worker that knows their journals may get them.
	f.step("TaskService/PollTasks", q.request(`"identity":"worker","wait":"0.05s"`), `{"tasks":[]}`)

	q = f.create(namespace, "continued", "")
	continued := f.beginParallelRun(q, `"kind":"continued","payload":"AQ=="`)
	f.recordParallel(continued, `"type":"STEP_TYPE_CONTINUE","children":[{"task":{"kind":"continued","payload":"Ag=="}}]`)
	f.release(continued)
	continued.Content["payload"] = "Ag=="
	continued.Content["journal"] = decode(f.t, `{"epoch":1}`)

	heirs := f.create(namespace, "heirs", "")
	parent := f.beginParallelRun(f.create(namespace, "ancestors", ""), `"kind":"parent","childrenInherit":true,"priority":1,"fairnessKey":"tenant"`)
	const addsHeir = `"type":"STEP_TYPE_ADD","children":[{"queue":"heirs","digest":"a.b.c","task":{"kind":"heir"}}]`
	f.recordParallel(parent, `"name":"notify",`+addsHeir)
	f.arrived(heirs, 1, `{"kind":"heir","priority":1,"fairnessKey":"tenant"}`)
	f.step("StepService/ListSteps", parent.request(`"id":%q`, parent.ID), `{"steps":[{"name":"charge"},{"digest":"a.b.c"}]}`)
}

// messages leaves a task that has consumed a message and has two unread ones, and a task that waits for one.
func (f *filler) messages(namespace string) {
	q := f.create(namespace, "messages", "")
	message := func(t *task, id, value string) string {
		return q.request(`"id":%q,"name":"chat","messageId":%q,"value":%s`, t.ID, id, value)
	}
	const next = `"type":"STEP_TYPE_NEXT_MESSAGE","signals":["chat"]`

	reader := f.beginParallelRun(q, `"kind":"reader"`)
	f.call("StepService/SendMessage", message(reader, "first", yes))
	f.call("StepService/SendMessage", message(reader, "second", receipt))
	f.call("StepService/SendMessage", message(reader, "third", yes))
	f.recordParallel(reader, `"name":"first",`+next)
	f.step("StepService/SendMessage", message(reader, "first", yes), `{"alreadySent":true,"unread":2}`)
	for i, value := range []string{receipt, yes} {
		record := q.request(`"records":[{"leaseToken":%s,"journalVersion":2,"name":"later-%d",%s}]`, encode(reader.Lease), i, next)
		f.step("StepService/RecordSteps", record, `{"results":[{"step":{"signal":"chat","value":`+value+`}}]}`)
	}

	waiting := f.beginParallelRun(q, `"kind":"waiting"`)
	f.suspendParallel(waiting, `"name":"first",`+next)
	f.step("StepService/SendMessage", message(waiting, "first", yes), `{"received":true,"unread":0}`)
}

// handledFailures leaves tasks that are tied to failure handlers which wait, run, have run, or are still owed.
func (f *filler) handledFailures(namespace string) {
	q := f.create(namespace, "handled", "")
	handlers := func(name string) (in queue, fields string) {
		fields = fmt.Sprintf(`"kind":%q,"onFailure":{"kind":"refund","queue":%q,"onCancel":true}`, name, name)
		return f.create(namespace, name, keptForAges), fields
	}
	die := func(name string) (dead, handler *task) {
		in, fields := handlers(name)
		f.add(q, fields)
		dead = f.fail(q, `"error":"sold out","notRetryable":true`)
		return dead, f.arrived(in, 1, `{"kind":"refund"}`)[0]
	}

	// The redrive withdraws this handler, so nothing may deliver it.
	dead, handler := die("withdrawn")
	f.question("TaskService/GetTask", handler.request(`"id":%q`, handler.ID))
	f.drop(handler)
	f.dead(dead)

	dead, handler = die("refunded")
	f.returns(handler.queue, yes)
	f.step("QueueService/RedriveDeadTasks", q.request(`"ids":[%q],"skipHandled":true`, dead.ID), `{"redriven":"0","handled":"1"}`)
	f.dead(dead)

	dead, handler = die("refunding")
	f.take(handler.queue, ages)
	f.call("QueueService/RedriveDeadTasks", q.request(`"ids":[%q]`, dead.ID))
	f.reaches(dead, v1.TaskState_TASK_STATE_HELD)
	dead.After = []string{handler.ID}

	// The handler of a task that was cancelled while it ran comes once that has stopped.
	owed, fields := handlers("owed")
	f.add(q, fields+`,"payload":"Nw=="`)
	cancelled := f.take(q, ages)
	f.call("TaskService/CancelTask", q.request(`"id":%q`, cancelled.ID))
	f.ended(cancelled)
	f.step("TaskService/ReleaseTasks", q.request(`"leaseTokens":[%s]`, encode(cancelled.Lease)), `{}`)
	f.step("TaskService/PollTasks", owed.request(`"identity":"worker","wait":"50s"`), `{"tasks":[{"kind":"refund","payload":"Nw=="}]}`)
	f.step("QueueService/DeleteQueue", owed.request(`"force":true`), `{}`)
}

// stepOperations leaves the copy of a run up to a step, and a run that an operation has redriven from a step.
func (f *filler) stepOperations(namespace string) {
	q := f.create(namespace, "reruns", `"partitions":1,`+keptForAges)
	const onlyCharge = `{"steps":[` + chargeStep + `]}`

	done := f.beginParallelRun(q, `"kind":"done"`)
	f.recordParallel(done, `"name":"pack"`)
	f.complete(q, done.Lease)
	f.kept(done, v1.TaskState_TASK_STATE_COMPLETED)

	failed := f.beginParallelRun(q, `"kind":"failed"`)
	f.recordParallel(failed, `"name":"pack","error":{"type":"WrongBox","message":"too small"},"notRetryable":true`)
	f.failLeased(failed, `"error":"too small","notRetryable":true`)
	f.update(q, "repack", `"filter":{"states":["TASK_STATE_DEAD"],"step":"pack"},"action":"TASK_ACTION_REDRIVE","fromStep":"pack"`)
	f.reaches(failed, v1.TaskState_TASK_STATE_READY)
	failed.Content["journal"] = decode(f.t, onlyCharge)

	again := &task{queue: q, ID: uuid.Must(uuid.NewV7()).String(), JournalVersion: 2}
	again.Content = map[string]any{"kind": "done", "journal": decode(f.t, onlyCharge)}
	f.call("TaskService/RerunTask", q.request(`"id":%q,"newId":%q,"fromStep":"pack"`, done.ID, again.ID))
	f.Tasks = append(f.Tasks, again)
}

// lostPoll leaves a lease whose worker has not seen the answer to its poll.
func (f *filler) lostPoll(namespace string) {
	q := f.create(namespace, "lost-poll", `"partitions":1`)
	f.add(q, `"kind":"k","maxAttempts":1`).Content["attempt"] = 1.0
	id := uuid.NewString()
	poll := q.request(`"identity":"worker","wait":"50s","leaseTime":%q,"pollId":%q,"abandonSeconds":60`, ages, id)
	require.Len(f.t, f.call("TaskService/PollTasks", poll).(*v1.PollTasksResponse).Tasks, 1)
	f.step("TaskService/AbandonPolls", q.request(`"pollIds":[%q]`, id), `{"released":1}`)
}

// relayed leaves a unique task that has waited in an outbox, and the ID by which relays know the server.
func (f *filler) relayed(namespace string) {
	q := f.create(namespace, "relayed", "")
	const unique = `"kind":"k","unique":{"value":"v","mode":"MODE_REPLACE"}`
	f.add(q, unique+`,"payload":"AQ==","timeToLive":"`+ages+`","relayed":{"age":"3600s","contentAge":"7200s"}`)

	id := f.call("ServerService/GetServerInfo", `{"identify":true}`).(*v1.GetServerInfoResponse).GetStoreId()
	require.NotEmpty(f.t, id)
	f.step("ServerService/GetServerInfo", `{"identify":true}`, fmt.Sprintf(`{"storeId":%q}`, id))
}
