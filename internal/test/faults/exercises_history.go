//go:build linux

package main

func (x *exerciser) history() (check func()) {
	x.create(`"keepCompleted":` + anHour)
	x.call("TaskService/SearchTasks", `"text":"order"`)
	x.complete(x.leased(`"kind":"charge"`))
	task := x.leased(`"kind":"ship","unique":{"value":"order-17"}`)
	x.call("TaskService/CancelTask", `"id":%q`, task.GetId())
	return func() {
		x.expect(x.call("TaskService/SearchTasks", `"text":"order"`), `"tasks":[{"kind":"ship","state":"TASK_STATE_CANCELLED"}]`)
		x.expect(x.call("TaskService/FindTasks", `"unique":"order-17"`), `"tasks":[{"id":%q}]`, task.GetId())
		x.expect(x.call("QueueService/ListKindStats", `"kind":"charge"`), `"kinds":[{"total":{"completed":"1"}}]`)
	}
}

func (x *exerciser) fullSearch() (check func()) {
	x.create(`"keepCompleted":` + anHour)
	x.call("TaskService/ListTasks", `"filter":{"noChildren":true}`)
	x.complete(x.leased(`"kind":"ingest","headers":{"doc":"q3-report.pdf"}`))
	return func() {
		found := x.call("TaskService/SearchTasks", `"text":"q3-report","filter":{"noChildren":true}`)
		x.expect(found, `"fullSearch":true,"tasks":[{"kind":"ingest","textMatch":{"place":"header","name":"doc"}}]`)
	}
}
