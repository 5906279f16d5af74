//go:build linux

package main

import (
	"fmt"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Exercises of journals and logs.

func (x *exerciser) record(task *v1.LeasedTask, fields string) *v1.RecordStepsResponse {
	return x.call("StepService/RecordSteps", `"records":[{"leaseToken":%q,%s}]`, tokenOf(task), fields).(*v1.RecordStepsResponse)
}

// suspend begins a wait that does not time out, and releases the task.
func (x *exerciser) suspend(task *v1.LeasedTask, wait string) {
	x.record(task, wait+`,"wait":`+anHour)
	x.change("TaskService/ReleaseTasks", `"leaseTokens":[%q]`, tokenOf(task))
	x.reaches(task.GetId(), "HELD")
}

// resumes takes a task again, and compares the steps of its journal.
func (x *exerciser) resumes(task *v1.LeasedTask, steps ...string) *v1.LeasedTask {
	again := x.take(task.GetId())
	x.expect(again, `"journal":{"steps":[%s]}`, joinFields(steps...))
	return again
}

func (x *exerciser) steps() (check func()) {
	const charged = `{"name":"charge","state":"STEP_STATE_COMPLETED","value":` + someValue + `}`
	x.create("")
	task := x.leased(`"kind":"order"`)
	x.record(task, `"name":"charge","value":`+someValue)
	return func() {
		x.record(task, `"name":"pack"`)
		x.fail(task, temporaryError)
		again := x.resumes(task, charged, `{"name":"pack"}`)
		x.fail(again, permanentError)
		x.change("StepService/RedriveFromStep", `"id":%q,"step":"pack"`, task.GetId())
		x.resumes(task, charged)
	}
}

func (x *exerciser) sleeps() (check func()) {
	x.create("")
	task := x.leased(`"kind":"order"`)
	x.suspend(task, `"name":"pause","type":"STEP_TYPE_SLEEP"`)
	return func() {
		x.deliversNothing()
		x.change("TaskService/RescheduleTask", `"id":%q,"delay":"0s"`, task.GetId())
		x.resumes(task, `{"name":"pause","state":"STEP_STATE_COMPLETED"}`)
	}
}

// signals leaves a signal that waits for its step, and a step that waits for its signal.
func (x *exerciser) signals() (check func()) {
	const receive = `"name":"approval","type":"STEP_TYPE_RECEIVE"`
	const received = `{"signal":"approval","value":` + someValue + `}`
	approve := func(task *v1.LeasedTask) {
		x.call("StepService/SignalTask", `"id":%q,"name":"approval","value":%s`, task.GetId(), someValue)
	}
	x.create("")
	approved := x.leased(`"kind":"order"`)
	approve(approved)
	waiting := x.leased(`"kind":"order"`)
	x.suspend(waiting, receive)
	return func() {
		x.expect(x.record(approved, receive), `"results":[{"step":%s}]`, received)
		x.deliversNothing()
		approve(waiting)
		x.resumes(waiting, received)
	}
}

// children leaves a task that gathers two children, of which one has completed.
func (x *exerciser) children() (check func()) {
	x.create("")
	parcels := x.otherQueue("parcels")
	child := fmt.Sprintf(`{"queue":%q,"task":{"kind":"pack"}}`, parcels.queue)
	task := x.leased(`"kind":"order"`)
	x.suspend(task, `"name":"pack","type":"STEP_TYPE_GATHER","children":[`+child+`,`+child+`]`)
	parcels.complete(parcels.poll(""))
	return func() {
		const packed = `{"value":` + someValue + `}`
		x.deliversNothing()
		parcels.complete(parcels.poll(""))
		x.resumes(task, `{"name":"pack","state":"STEP_STATE_COMPLETED"}`, packed, packed)
		parcels.deliversNothing()
	}
}

func (x *exerciser) logs() (check func()) {
	x.create("")
	task := x.leased(`"kind":"order"`)
	write := func(text string) {
		x.call("StepService/AppendLogs", `"batches":[{"leaseToken":%q,"id":%q,"lines":[{"text":%q}]}]`, tokenOf(task), text, text)
	}
	write("before")
	return func() {
		write("after")
		x.expect(x.call("StepService/ReadLog", `"id":%q`, task.GetId()), `"lines":[{"number":"1","text":"before"},{"number":"2","text":"after"}]`)
	}
}

func (x *exerciser) streams() (check func()) {
	x.create("")
	task := x.leased(`"kind":"order"`)
	write := func(writer string) {
		x.call("StepService/WriteStreams", `"batches":[{"leaseToken":%q,"stream":"answer","writer":%q,"values":[{"payload":"AQ=="}]}]`, tokenOf(task), writer)
	}
	write("before")
	return func() {
		write("after")
		x.expect(x.call("StepService/ReadStream", `"id":%q,"stream":"answer"`, task.GetId()), `"entries":[{"number":"1"},{"number":"2","restarted":true}]`)
	}
}
