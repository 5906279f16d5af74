//go:build linux

package main

import (
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// cancelByPayload adds a task with an envelope, and starts the operation "customer", which looks for a text in it.
func (x *exerciser) cancelByPayload(text string) (id string) {
	sealed := envelope.Marshal([]string{envelope.Encryption}, []byte("secret"), nil)
	id = x.add(`"kind":"work","payload":%q`, base64.StdEncoding.EncodeToString(sealed))
	x.call("QueueService/UpdateTasks", `"operationId":"customer","filter":{"payloadContains":%q},"action":"TASK_ACTION_CANCEL"`, text)
	return id
}

func (x *exerciser) unreadablePayloads() (check func()) {
	x.create("")
	id := x.cancelByPayload("codecs")
	return func() {
		x.await("QueueService/GetOperation", `"id":"customer"`, `"operation":{"state":"STATE_DONE","unreadablePayloads":"1"}`)
		x.await("TaskService/ListTasks", `"filter":{"payloadContains":"codecs"}`, `"unreadablePayloads":"1"`)
		x.reaches(id, "READY")
	}
}

// unreadablePayloadsAreNotCounted looks for a text that is not in the envelope, because an older node would find one that is.
func (x *exerciser) unreadablePayloadsAreNotCounted() {
	x.create("")
	// The oldest level cannot filter by payload at all.
	if _, _, err := x.try("TaskService/ListTasks", `"filter":{"payloadContains":"text"}`); reason.Of(err) == reason.FeatureNotEnabled {
		return
	}
	x.cancelByPayload("no such text")
	x.await("QueueService/GetOperation", `"id":"customer"`, `"operation":{"state":"STATE_DONE","unreadablePayloads":null}`)
}

func (x *exerciser) purgingOperations() (check func()) {
	x.create(`"keepCompleted":"3600s"`)
	id := x.add(`"kind":"work","payload":"c2VjcmV0"`)
	x.call("QueueService/UpdateTasks", `"operationId":"purge","all":true,"action":"TASK_ACTION_DROP","purge":true`)
	return func() {
		x.await("QueueService/GetOperation", `"id":"purge"`, `"operation":{"state":"STATE_DONE","changed":"1"}`)
		x.await("TaskService/GetTask", fmt.Sprintf(`"id":%q`, id), `"task":{"state":"TASK_STATE_CANCELLED","payload":null}`)
	}
}

func (x *exerciser) erasure() (check func()) {
	x.create(`"keepCompleted":` + anHour)
	id := x.add(`"kind":"work","payload":"c2VjcmV0"`)
	x.call("QueueService/EraseTasks", `"erasureId":%[1]q,"queues":[%[1]q],"ids":[%[2]q]`, x.queue, id)
	return func() {
		x.await("TaskService/GetTask", fmt.Sprintf(`"id":%q`, id), `"task":{"state":"TASK_STATE_CANCELLED","payload":null}`)
		x.await("QueueService/GetErasure", fmt.Sprintf(`"id":%q`, x.queue), `"erasure":{"state":"ERASURE_STATE_DONE","erased":"1"}`)
	}
}

func (x *exerciser) limits() (check func()) {
	x.call("QueueService/PutLimit", `"name":%q,"config":{"rates":[{"name":"tokens","amount":60000,"per":"3600s"}],"breaker":true}`, x.queue)
	x.create(`"limit":%q`, x.queue)
	task := x.leased(`"kind":"work","cost":{"tokens":400}`)
	x.call("TaskService/TakeCost", `"leaseToken":%q,"cost":{"tokens":100}`, tokenOf(task))
	x.complete(task)
	return func() {
		x.await("QueueService/GetLimit", fmt.Sprintf(`"name":%q`, x.queue), `"limit":{"status":{"rates":[{"used":500}]}}`)
	}
}

func (x *exerciser) separateBodies() (check func()) {
	x.create(`"keepCompleted":` + anHour)
	payload := fmt.Sprintf(`"kind":"large","payload":%q`, strings.Repeat("body", rows.SeparateBytes))
	kept := x.leased("%s", payload)
	x.complete(kept)
	leased := x.leased("%s", payload)
	return func() {
		for _, task := range []*v1.LeasedTask{kept, leased} {
			x.expect(x.call("TaskService/GetTask", `"id":%q`, task.GetId()), `"task":{%s}`, payload)
		}
	}
}

// largeBodiesStayInPlace expects no refusal: below the level, such tasks are stored as before, and every node can read them.
func (x *exerciser) largeBodiesStayInPlace() { x.separateBodies()() }
