package upgrade

import (
	"fmt"
	"path/filepath"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// The features that the fourth release brought.

const (
	receipt = `{"payload":"eyJjZW50cyI6NTAwfQ==","payloadFormat":"PAYLOAD_FORMAT_JSON"}`
	yes     = `{"payload":"dHJ1ZQ==","payloadFormat":"PAYLOAD_FORMAT_JSON"}`
	// chargeStep is the first step of every run, as its worker gets it.
	chargeStep = `{"name":"charge","state":"STEP_STATE_COMPLETED","value":` + receipt + `}`
)

// record records a step of a leased task.
func (f *filler) record(t *task, fields string) {
	f.call("StepService/RecordSteps", t.request(`"records":[{"leaseToken":%s,%s}]`, encode(t.Lease), fields))
}

// beginRun leases a new task, and gives it a step and a log.
func (f *filler) beginRun(q queue, fields string) *task {
	f.add(q, fields)
	t := f.take(q, ages)
	f.record(t, `"name":"charge","elapsed":"0.25s","value":`+receipt)
	const lines = `[{"text":"charging Zoë\nagain","level":"warn","step":"charge"},{"text":"done"}]`
	f.call("StepService/AppendLogs", q.request(`"batches":[{"leaseToken":%s,"id":"first","dropped":2,"lines":%s}]`, encode(t.Lease), lines))
	f.question("StepService/ListSteps", q.request(`"id":%q`, t.ID))
	f.question("StepService/ReadLog", q.request(`"id":%q`, t.ID))
	return t
}

// suspend begins a wait that does not time out, and releases the task.
func (f *filler) suspend(t *task, wait string) {
	f.record(t, wait+`,"wait":"`+ages+`"`)
	f.call("TaskService/ReleaseTasks", t.request(`"leaseTokens":[%s]`, encode(t.Lease)))
	t.Lease = nil
	f.reaches(t, v1.TaskState_TASK_STATE_HELD)
}

// resumesWith notes the steps after the first that the task's delivery must have.
func (f *filler) resumesWith(t *task, steps string) {
	t.Content["journal"] = decode(f.t, `{"steps":[`+chargeStep+`,`+steps+`]}`)
}

// arrived waits until the server has added tasks to an empty queue by itself, and notes them.
func (f *filler) arrived(q queue, count int, content string) (tasks []*task) {
	var listed []*v1.Task
	await.True(f.t, "tasks arrive in "+q.Queue, func() bool {
		listed = f.call("TaskService/ListTasks", q.request("")).(*v1.ListTasksResponse).Tasks
		return len(listed) == count
	})
	for _, t := range listed {
		tasks = append(tasks, &task{queue: q, ID: t.Id, Content: decode(f.t, content).(map[string]any)})
	}
	f.Tasks = append(f.Tasks, tasks...)
	return tasks
}

// runs leaves journals and logs of tasks that are leased, asleep, waiting for a signal, retrying, dead and completed.
func (f *filler) runs(namespace string) {
	q := f.create(namespace, "runs", `"partitions":2`)

	leased := f.beginRun(q, `"kind":"leased"`)
	f.call("StepService/SignalTask", q.request(`"id":%q,"name":"early","value":%s`, leased.ID, yes))
	receive := q.request(`"records":[{"leaseToken":%s,"name":"early","type":"STEP_TYPE_RECEIVE"}]`, encode(leased.Lease))
	f.step("StepService/RecordSteps", receive, `{"results":[{"step":{"signal":"early","value":`+yes+`}}]}`)

	asleep := f.beginRun(q, `"kind":"asleep","key":"ann"`)
	f.suspend(asleep, `"name":"nap","type":"STEP_TYPE_SLEEP"`)
	f.waits(asleep)
	f.resumesWith(asleep, `{"name":"nap","state":"STEP_STATE_COMPLETED"}`)

	waiting := f.beginRun(q, `"kind":"waiting"`)
	f.suspend(waiting, `"name":"decision","type":"STEP_TYPE_RECEIVE","signals":["approved","declined"]`)
	f.step("StepService/SignalTask", q.request(`"id":%q,"name":"approved","value":%s`, waiting.ID, yes), `{"received":true}`)
	f.resumesWith(waiting, `{"name":"decision","signal":"approved","value":`+yes+`}`)

	const shipFails = `"name":"ship","error":{"type":"CourierDown","message":"no answer"}`
	retrying := f.beginRun(q, `"kind":"retrying"`)
	f.record(retrying, shipFails)
	f.waits(f.failLeased(retrying, `"error":"no answer","retryDelay":"`+ages+`"`))
	f.resumesWith(retrying, `{"name":"ship","state":"STEP_STATE_RETRYING"}`)

	refunded := f.beginRun(q, `"kind":"refunded"`)
	f.record(refunded, shipFails+`,"notRetryable":true`)
	f.record(refunded, `"name":"refund","afterFailure":true`)
	f.dead(f.failLeased(refunded, `"error":"no answer","notRetryable":true`))
	f.resumesWith(refunded, `{"name":"ship","state":"STEP_STATE_FAILED"},{"name":"refund"}`)

	kept := f.beginRun(q, `"kind":"kept","keepCompleted":"`+ages+`"`)
	f.complete(q, kept.Lease)
	f.drop(kept)

	rewound := f.beginRun(q, `"kind":"rewound"`)
	f.record(rewound, `"name":"pack"`)
	f.failLeased(rewound, `"error":"wrong box","notRetryable":true`)
	f.call("StepService/RedriveFromStep", q.request(`"id":%q,"step":"pack"`, rewound.ID))
	rewound.Content["journal"] = decode(f.t, `{"epoch":1,"steps":[`+chargeStep+`]}`)
}

// children leaves a task that has added one child, and gathers two of which one has completed.
func (f *filler) children(namespace string) {
	added := f.create(namespace, "added", "")
	gathered := f.create(namespace, "gathered", `"partitions":1,"keepResult":"`+ages+`"`)
	caller := f.beginRun(f.create(namespace, "callers", ""), `"kind":"caller"`)

	f.record(caller, `"name":"notify","type":"STEP_TYPE_ADD","children":[{"queue":"added","task":{"kind":"mail"}}]`)
	f.arrived(added, 1, `{"kind":"mail"}`)

	const child = `{"queue":"gathered","task":{"kind":"pack","payload":"AP8="}}`
	f.suspend(caller, `"name":"pack","type":"STEP_TYPE_GATHER","children":[`+child+`,`+child+`]`)
	for _, t := range f.arrived(gathered, 2, `{"kind":"pack","payload":"AP8="}`) {
		caller.After = append(caller.After, t.ID)
	}
	f.returns(gathered, yes)
	await.True(f.t, "the caller knows that a child has ended", func() bool {
		answer := f.call("TaskService/GetTask", caller.request(`"id":%q`, caller.ID)).(*v1.GetTaskResponse)
		return answer.GetTask().GetRun().GetWaiting().GetDetails().GetChildrenEnded() == 1
	})
	f.resumesWith(caller, `{"name":"notify"},{"name":"pack","state":"STEP_STATE_COMPLETED"},{"value":`+yes+`},{"state":"STEP_STATE_COMPLETED"}`)
}

// failureHandlers leaves a dead task whose failure handler waits, and a leased one that dies in today's program.
func (f *filler) failureHandlers(namespace string) {
	q := f.create(namespace, "fragile", "")
	withHandler := func(in queue) string {
		return fmt.Sprintf(`"kind":"ship","payload":"Nw==","onFailure":{"kind":"refund","queue":%q,"maxAttempts":4}`, in.Queue)
	}
	const handler = `{"kind":"refund","payload":"Nw==","maxAttempts":4}`
	const soldOut = `"errorParts":{"type":"SoldOut","message":"none left"},"notRetryable":true`
	// The dead tasks are cancelled, since a redrive would have a say in whether their handlers run.
	cancel := func(t *task) {
		f.drop(t)
		f.question("TaskService/GetTask", q.request(`"id":%q`, t.ID))
		f.step("TaskService/CancelTask", q.request(`"id":%q`, t.ID), `{}`)
	}

	refunds := f.create(namespace, "refunds", "")
	f.add(q, withHandler(refunds))
	cancel(f.fail(q, soldOut))
	f.arrived(refunds, 1, handler)

	later := f.create(namespace, "later-refunds", "")
	f.add(q, withHandler(later))
	leased := f.take(q, ages)
	f.step("TaskService/FailTasks", q.request(`"failures":[{"leaseToken":%s,%s}]`, encode(leased.Lease), soldOut), `{}`)
	f.step("TaskService/PollTasks", later.request(`"identity":"worker","wait":"50s"`), `{"tasks":[`+handler+`]}`)
	f.step("QueueService/DeleteQueue", later.request(`"force":true`), `{}`)
	cancel(leased)
}

// holds leaves a hold on a queue, and one on a fairness key.
func (f *filler) holds(namespace string) {
	for name, scope := range map[string]string{"held": "", "held-tenant": `,"fairnessKey":"tenant"`} {
		q := f.create(namespace, name, `"rateLimit":1000,"rateBurst":7`)
		f.call("QueueService/HoldQueue", q.request(`"duration":%q%s`, ages, scope))
		f.add(q, `"kind":"k","fairnessKey":"tenant"`)
		f.step("TaskService/PollTasks", q.request(`"identity":"worker","wait":"0.05s"`), `{"tasks":[]}`)
		f.step("QueueService/ResumeQueue", q.request(""), `{}`)
	}
}

// suspects leaves a task that has lost a lease, and whose next attempt is leased but has not begun.
func (f *filler) suspects(namespace string) {
	q := f.create(namespace, "suspects", "")
	t := f.add(q, `"kind":"k","retry":{"noBackoff":true}`)
	f.take(q, "1s")
	poll := q.request(`"identity":"another","isolates":true,"wait":"50s","leaseTime":%q`, ages)
	again := f.call("TaskService/PollTasks", poll).(*v1.PollTasksResponse).Tasks[0]
	require.True(f.t, again.GetSuspect())
	t.Lease = again.LeaseToken
}

// restoredQueue leaves a queue that was restored alone, and so remembers how much of that backup it has had.
func (f *filler) restoredQueue() {
	origin := &filler{node: newNode(f.t, f.Program)}
	origin.buckets = f.buckets
	origin.start()
	q := queue{Namespace: "default", Queue: "restored-alone"}
	f.Tasks = append(f.Tasks, origin.add(q, `"kind":"k"`))
	location := filepath.Join(origin.Dir, "backups")
	origin.run("backup create " + location)
	origin.stop()

	f.run("restore " + location + " --queue " + q.Queue)
	f.question("QueueService/DescribeQueue", q.request(""))
}
