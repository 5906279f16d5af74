//go:build linux

package main

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// What most exercises do with their queues and tasks.

const (
	// anHour outlasts every run.
	anHour = `"3600s"`
	// someValue is a result, a checkpoint, or the value of a step.
	someValue = `{"payload":"eyJjZW50cyI6NTAwfQ==","payloadFormat":"PAYLOAD_FORMAT_JSON"}`
	// Two ways to fail an attempt.
	permanentError = `"error":"sold out","notRetryable":true`
	temporaryError = `"error":"try again","retryDelay":"0.001s"`
)

// joinFields joins members of a JSON object, of which some may be empty.
func joinFields(fields ...string) string {
	return strings.Join(slices.DeleteFunc(fields, func(f string) bool { return f == "" }), ",")
}

func tokenOf(task *v1.LeasedTask) string {
	return base64.StdEncoding.EncodeToString(task.GetLeaseToken())
}

// create creates the queue. It has one partition, so that the order of its tasks is defined. Its leases are short, so that a task comes
// back if the answer to a poll is lost.
func (x *exerciser) create(format string, args ...any) {
	x.change("QueueService/CreateQueue", `"config":{%s}`, joinFields(`"partitions":1,"leaseTime":"20s"`, fmt.Sprintf(format, args...)))
}

func (x *exerciser) add(format string, args ...any) (id string) {
	id = switchyard.NewID()
	x.call("TaskService/AddTasks", `"tasks":[{"id":%q,%s}]`, id, fmt.Sprintf(format, args...))
	return id
}

// poll waits for one task.
func (x *exerciser) poll(fields string) (task *v1.LeasedTask) {
	request := joinFields(`"identity":"worker","maxTasks":1,"wait":"1s"`, fields)
	x.eventually("polling "+x.queue, func() error {
		tasks := x.call("TaskService/PollTasks", "%s", request).(*v1.PollTasksResponse).Tasks
		if len(tasks) == 0 {
			return errors.New("no task came")
		}
		task = tasks[0]
		return nil
	})
	return task
}

// take leases the next task for the rest of the run. It must have this ID.
func (x *exerciser) take(id string) *v1.LeasedTask {
	task := x.poll("")
	x.expect(task, `"id":%q`, id)
	x.call("TaskService/ExtendLeases", `"extensions":[{"leaseToken":%q,"leaseTime":%s}]`, tokenOf(task), anHour)
	return task
}

// leased adds a task and takes it.
func (x *exerciser) leased(format string, args ...any) *v1.LeasedTask {
	return x.take(x.add(format, args...))
}

func (x *exerciser) deliversNothing() {
	x.expect(x.call("TaskService/PollTasks", `"identity":"worker","wait":"0.2s"`), `"tasks":null`)
}

func (x *exerciser) complete(task *v1.LeasedTask) {
	x.change("TaskService/CompleteTasks", `"leaseTokens":[%q],"results":[%s]`, tokenOf(task), someValue)
}

func (x *exerciser) fail(task *v1.LeasedTask, fields string) {
	x.change("TaskService/FailTasks", `"failures":[{"leaseToken":%q,%s}]`, tokenOf(task), fields)
}

func (x *exerciser) get(id string) *v1.Task {
	return x.call("TaskService/GetTask", `"id":%q`, id).(*v1.GetTaskResponse).GetTask()
}

// reaches waits until a task has a state, such as "DEAD".
func (x *exerciser) reaches(id, state string) {
	x.await("TaskService/GetTask", fmt.Sprintf(`"id":%q`, id), `"task":{"state":"TASK_STATE_`+state+`"}`)
}
