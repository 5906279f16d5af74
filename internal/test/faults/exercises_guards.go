//go:build linux

package main

import (
	"github.com/google/uuid"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/base/stepkey"
)

// Exercises of what keeps signals, messages and renamed steps from going astray.

// waitAddresses leaves an answer for a wait that has not begun.
func (x *exerciser) waitAddresses() (check func()) {
	x.create("")
	task := x.leased(`"kind":"agent"`)
	id, _ := uuid.Parse(task.GetId()) // It is empty after a failure.
	to := stepkey.Address{Key: stepkey.Key(id, 0, "approve"), Identity: "approve", Signal: "approve"}
	x.record(task, parallelJournal+`,"name":"other","type":"STEP_TYPE_RECEIVE","rivals":["approve"]`)
	x.call("StepService/SignalTask", `"id":%q,"address":%q`, task.GetId(), to)
	return func() {
		x.expect(x.record(task, parallelJournal+`,"name":"approve","type":"STEP_TYPE_RECEIVE"`), `"results":[{"step":{"signal":"approve"}}]`)
		x.expect(x.call("StepService/SignalTask", `"id":%q,"name":"other"`, task.GetId()), `"late":true`)
	}
}

func (x *exerciser) finishSteps() (check func()) {
	x.create("")
	task := x.leased(`"kind":"digest"`)
	x.record(task, parallelJournal+`,"name":"done","type":"STEP_TYPE_FINISH"`)
	return func() {
		x.refused(reason.TaskFinishing, "StepService/SendMessage", `"id":%q,"name":"event"`, task.GetId())
	}
}

func (x *exerciser) renamedSteps() (check func()) {
	x.create("")
	task := x.leased(`"kind":"order"`)
	x.record(task, parallelJournal+`,"name":"pay","formerName":"charge"`)
	return func() {
		x.expect(x.call("StepService/ListSteps", `"id":%q`, task.GetId()), `"steps":[{"formerName":"charge"}]`)
	}
}

func (x *exerciser) runWarnings() (check func()) {
	x.create("")
	task := x.leased(`"kind":"order"`)
	x.record(task, parallelJournal+`,"warnings":["a field is dropped"]`)
	return func() { x.expect(x.get(task.GetId()), `"run":{"workerWarnings":["a field is dropped"]}`) }
}

// largeGathers leaves a gather of which one part is recorded.
func (x *exerciser) largeGathers() (check func()) {
	const part = parallelJournal + `,"name":"all","type":"STEP_TYPE_GATHER","children":[{"task":{"kind":"part"}}],"childrenTotal":2`
	x.create("")
	task := x.leased(`"kind":"order"`)
	x.record(task, part)
	return func() {
		x.expect(x.record(task, part+`,"childrenOffset":1`), `"results":[{"step":{"state":"STEP_STATE_WAITING"}}]`)
	}
}

func (x *exerciser) cancelUnique() (check func()) {
	x.create("")
	id := x.add(`"kind":"mail","unique":{"value":"user-7"}`)
	x.call("TaskService/CancelUnique", `"unique":"user-7"`)
	return func() { x.reaches(id, "CANCELLED") }
}
