//go:build linux

package main

import "github.com/switchyard-dev/switchyard"

// Exercises of the features that store values with a task.

func (x *exerciser) results() (check func()) {
	x.create(`"keepResult":` + anHour)
	task := x.leased(`"kind":"work"`)
	x.complete(task)
	return func() {
		answer := x.call("TaskService/AwaitTasks", `"tasks":[{"id":%q}]`, task.GetId())
		x.expect(answer, `"results":[{"done":true,"task":{"result":%s}}]`, someValue)
	}
}

func (x *exerciser) keepCompleted() (check func()) {
	const content = `"kind":"work","payload":"AP8=","headers":{"trace":"7"}`
	x.create(`"keepCompleted":` + anHour)
	task := x.leased(content)
	x.complete(task)
	return func() {
		again := switchyard.NewID()
		x.call("TaskService/RerunTask", `"id":%q,"newId":%q`, task.GetId(), again)
		x.expect(x.take(again), content)
	}
}

func (x *exerciser) checkpoints() (check func()) {
	x.create("")
	task := x.leased(`"kind":"work"`)
	x.call("TaskService/ReportProgress", `"reports":[{"leaseToken":%q,"progress":{"fraction":0.5},"checkpoint":%s}]`, tokenOf(task), someValue)
	return func() {
		x.fail(task, temporaryError)
		x.expect(x.take(task.GetId()), `"checkpoint":`+someValue)
	}
}

func (x *exerciser) jsonBytes() (check func()) {
	x.create("")
	id := x.add(`"kind":"work","payload":"e30=","jsonBytes":true`)
	return func() {
		x.expect(x.take(id), `"payload":"e30=","jsonBytes":true,"payloadFormat":"PAYLOAD_FORMAT_JSON"`)
	}
}
