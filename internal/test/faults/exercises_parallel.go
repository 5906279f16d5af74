//go:build linux

package main

// Exercises of the second version of journals.

const parallelJournal = `"journalVersion":2`

// parallelWaits leaves a task that races a signal against a sleep.
func (x *exerciser) parallelWaits() (check func()) {
	x.create("")
	task := x.leased(`"kind":"order","childrenInherit":true`)
	x.record(task, parallelJournal+`,"name":"approval","type":"STEP_TYPE_RECEIVE"`)
	x.suspend(task, parallelJournal+`,"name":"deadline","type":"STEP_TYPE_SLEEP","suspendAfter":0`)
	return func() {
		x.call("StepService/SignalTask", `"id":%q,"name":"approval"`, task.GetId())
		x.deliversNothing() // to an older worker
		x.expect(x.poll(parallelJournal), `"journal":{"steps":[{"signal":"approval","order":1},{"state":"STEP_STATE_WAITING"}]}`)
	}
}

// messages leaves one unread.
func (x *exerciser) messages() (check func()) {
	const next = parallelJournal + `,"type":"STEP_TYPE_NEXT_MESSAGE","signals":["chat"],"name":`
	x.create("")
	task := x.leased(`"kind":"agent"`)
	send := func() {
		x.call("StepService/SendMessage", `"id":%q,"name":"chat","messageId":"1","value":%s`, task.GetId(), someValue)
	}
	send()
	return func() {
		send()
		x.expect(x.record(task, next+`"first"`), `"results":[{"step":{"value":%s}}]`, someValue)
		x.expect(x.record(task, next+`"second"`), `"results":[{"step":{"state":"STEP_STATE_WAITING"}}]`)
	}
}

func (x *exerciser) stepOperations() (check func()) {
	x.create(`"limitDeadRuns":true`)
	task := x.leased(`"kind":"order"`)
	x.record(task, `"name":"charge"`)
	x.suspend(task, `"name":"pause","type":"STEP_TYPE_SLEEP"`)
	return func() {
		x.expect(x.call("TaskService/ListTasks", `"filter":{"step":"pause"}`), `"tasks":[{"step":"pause"}]`)
		x.call("QueueService/UpdateTasks", `"operationId":"again","ids":[%q],"action":"TASK_ACTION_REDRIVE","fromStep":"pause"`, task.GetId())
		x.resumes(task, `{"name":"charge"}`)
	}
}
