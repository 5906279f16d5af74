//go:build linux

package main

import (
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Exercises of the features that are about failed attempts.

// deadLetter lets a task die, and waits until it is in the dead-letter queue.
func (x *exerciser) deadLetter() (letters *exerciser, id string) {
	letters = x.otherQueue("letters")
	x.create(`"deadLetterQueue":%q`, letters.queue)
	task := x.leased(`"kind":"work"`)
	x.fail(task, permanentError)
	letters.await("TaskService/ListTasks", "", `"tasks":[{}]`)
	return letters, task.GetId()
}

func (x *exerciser) deadLetters() (check func()) {
	letters, id := x.deadLetter()
	diesLater := x.leased(`"kind":"work"`)
	return func() {
		x.expect(letters.get(id), `"death":{"queue":%q,"error":"sold out"}`, x.queue)
		letters.take(id)
		x.fail(diesLater, permanentError)
		letters.take(diesLater.GetId())
	}
}

func (x *exerciser) keepDeadLetters() (check func()) {
	letters, id := x.deadLetter()
	letters.add(`"kind":"ordinary"`)
	return func() {
		letters.call("QueueService/PurgeQueue", `"keepDeadLetters":true`)
		letters.take(id)
		letters.deliversNothing()
	}
}

func (x *exerciser) deathCauses() (check func()) {
	x.create("")
	parent := x.leased(`"kind":"parent"`)
	dependent := x.add(`"kind":"dependent","after":[{"id":%q}]`, parent.GetId())
	x.fail(parent, permanentError)
	x.reaches(dependent, "DEAD")
	return func() {
		x.expect(x.get(dependent), `"death":{"cause":"DEATH_CAUSE_DEPENDENCY_FAILED","dependency":{"id":%q}}`, parent.GetId())
	}
}

func (x *exerciser) errorGroups() (check func()) {
	x.create("")
	x.fail(x.leased(`"kind":"work"`), `"error":"order 17 is gone","notRetryable":true`)
	for _, group := range x.call("QueueService/ListErrorGroups", "").(*v1.ListErrorGroupsResponse).Groups {
		x.call("QueueService/UpdateErrorGroup", `"id":%q,"action":"ACTION_IGNORE"`, group.Id)
	}
	return func() {
		x.fail(x.leased(`"kind":"work"`), `"error":"order 18 is gone","notRetryable":true`)
		x.await("QueueService/ListErrorGroups", `"includeHidden":true`, `"groups":[{"dead":"2","status":"ERROR_STATUS_IGNORED"}]`)
	}
}

func (x *exerciser) narrowErrorGroups() (check func()) {
	x.create("")
	x.fail(x.leased(`"kind":"work"`), `"error":"KeyError: 'email'","notRetryable":true`)
	return func() {
		x.fail(x.leased(`"kind":"work"`), `"error":"KeyError: 'customer'","notRetryable":true`)
		x.await("QueueService/ListErrorGroups", "", `"groups":[{"dead":"1"},{"dead":"1"}]`)
		x.await("QueueService/ListErrorGroups", `"broad":true`, `"groups":[{"dead":"2"}]`)
	}
}

func (x *exerciser) errorParts() (check func()) {
	const parts = `"errorParts":{"type":"SoldOut","message":"none left","stack":"at line 1","details":` + someValue + `}`
	x.create("")
	task := x.leased(`"kind":"work"`)
	x.fail(task, parts+`,"notRetryable":true`)
	return func() { x.expect(x.get(task.GetId()), parts) }
}

func (x *exerciser) timeouts() (check func()) {
	x.create("")
	id := x.add(`"kind":"work","timeout":"1s"`)
	return func() {
		x.expect(x.poll(`"leaseTime":`+anHour), `"id":%q,"timeout":"1s"`, id)
		// Only the timeout can end that lease.
		x.expect(x.poll(""), `"id":%q`, id)
	}
}

func (x *exerciser) failureHandlers() (check func()) {
	const order = `"kind":"ship","payload":"Nw==","onFailure":{"kind":"refund","queue":%q}`
	x.create("")
	refunds := x.otherQueue("refunds")
	dead := x.leased(order, refunds.queue)
	diesLater := x.leased(order, refunds.queue)
	succeeds := x.leased(order, refunds.queue)
	x.fail(dead, permanentError)

	refunded := func(task *v1.LeasedTask) {
		handler := refunds.poll("")
		x.expect(handler, `"kind":"refund","payload":"Nw=="`)
		var failed v1.FailedTask
		x.note(api.HeaderFailure, protojson.Unmarshal([]byte(handler.GetHeaders()[api.HeaderFailure]), &failed))
		x.expect(&failed, `"id":%q`, task.GetId())
		refunds.complete(handler)
	}
	return func() {
		refunded(dead)
		x.complete(succeeds)
		x.fail(diesLater, permanentError)
		refunded(diesLater)
		refunds.deliversNothing()
	}
}

func (x *exerciser) handledFailures() (check func()) {
	const order = `"kind":"ship","onFailure":{"kind":"refund","queue":%q}`
	x.create("")
	x.call("QueueService/PurgeQueue", `"keepStarted":true`)
	refunds := x.otherQueue("refunds")
	refunded := x.leased(order, refunds.queue)
	open := x.leased(order, refunds.queue)
	x.fail(refunded, permanentError)
	refunds.complete(refunds.poll(""))
	x.fail(open, permanentError)
	refunds.await("TaskService/ListTasks", "", `"tasks":[{"failedTask":{"id":"`+open.GetId()+`"}}]`)
	return func() {
		x.call("QueueService/RedriveDeadTasks", `"all":true,"skipHandled":true`)
		x.take(open.GetId())
		x.reaches(refunded.GetId(), "DEAD")
		refunds.deliversNothing()
	}
}

func (x *exerciser) onCancel() (check func()) {
	x.create("")
	id := x.add(`"kind":"ship","onFailure":{"kind":"refund","onCancel":true}`)
	return func() {
		x.call("TaskService/CancelTask", `"id":%q`, id)
		x.expect(x.poll(""), `"kind":"refund"`)
	}
}

func (x *exerciser) relayedTasks() (check func()) {
	x.create("")
	x.add(`"kind":"ship","timeToLive":"3600s","unique":{"value":"v"},"onFailure":{"kind":"refund"},"relayed":{"age":"7200s"}`)
	return func() { x.expect(x.poll(""), `"kind":"refund"`) }
}

// loseLease leaves a task whose lease has expired, as if it had crashed its worker.
func (x *exerciser) loseLease() (id string) {
	x.create("")
	id = x.add(`"kind":"work","retry":{"noBackoff":true}`)
	x.poll(`"isolates":true,"leaseTime":"1s"`)
	x.reaches(id, "READY")
	return id
}

func (x *exerciser) suspects() (check func()) {
	id := x.loseLease()
	return func() {
		task := x.poll(`"isolates":true`)
		x.expect(task, `"id":%q,"suspect":true`, id)
		x.call("TaskService/ExtendLeases", `"extensions":[{"leaseToken":%q,"begin":true}]`, tokenOf(task))
		x.complete(task)
		x.reaches(id, "COMPLETED")
	}
}

func (x *exerciser) nobodyIsSuspected() {
	id := x.loseLease()
	x.expect(x.poll(`"isolates":true`), `"id":%q,"suspect":null`, id)
}
