package upgrade

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
)

// filler puts data into a release's server, and notes in a report what is there.
type filler struct {
	*node
	report
	commit string
}

// since tells whether the release is a certain one or later.
func (f *filler) since(commit string) bool {
	return slices.Contains(releases.Since(commit), f.commit)
}

// question notes a call whose answer goes into the report when the directory is full.
func (f *filler) question(method, request string) {
	f.Answers = append(f.Answers, exchange{Method: method, Request: json.RawMessage(request)})
}

// step notes a call that today's program gets before it is drained, and a part of the answer.
func (f *filler) step(method, request, answer string) {
	f.Steps = append(f.Steps, exchange{Method: method, Request: json.RawMessage(request), Answer: decode(f.t, answer)})
}

// answer asks the release all questions.
func (f *filler) answer() {
	for _, t := range f.Tasks {
		if t.Sticky == "" && !t.Later {
			f.question("TaskService/GetTask", t.request(`"id":%q`, t.ID))
		}
	}
	format := withZeros
	if !f.since(second) {
		format = protojson.MarshalOptions{} // today's messages have fields that it does not know
	}
	for i, e := range f.Answers {
		f.Answers[i].Answer = f.ask(e, format)
		if e.Key == "" {
			require.NotContains(f.t, encode(f.Answers[i].Answer), `"refused"`, "%s %s", e.Method, e.Request)
		}
	}
}

// create makes a queue. Its settings are JSON without the braces, like the fields of tasks below.
func (f *filler) create(namespace, name, settings string) queue {
	q := queue{Namespace: namespace, Queue: name}
	f.call("QueueService/CreateQueue", q.request(`"config":{%s}`, settings))
	f.question("QueueService/DescribeQueue", q.request(""))
	f.question("QueueService/ListDeadTasks", q.request(""))
	return q
}

// send adds a task and does not note it.
func (f *filler) send(q queue, fields string) (id string) {
	return f.call("TaskService/AddTasks", q.request(`"tasks":[{%s}]`, fields)).(*v1.AddTasksResponse).Results[0].Id
}

// add adds a task that has to be delivered.
func (f *filler) add(q queue, fields string) *task {
	content := decode(f.t, "{"+fields+"}").(map[string]any)
	maps.DeleteFunc(content, func(name string, _ any) bool {
		return !slices.Contains(strings.Fields("kind payload payloadFormat headers priority fairnessKey key maxAttempts timeout jsonBytes"), name)
	})
	t := &task{queue: q, ID: f.send(q, fields), Content: content}
	f.Tasks = append(f.Tasks, t)
	return t
}

// take leases the next task of a queue.
func (f *filler) take(q queue, lease string) *task {
	var got []*v1.LeasedTask
	await.True(f.t, "a task of "+q.Queue, func() bool {
		got = f.poll(q, 1, lease)
		return len(got) > 0
	})
	t := f.Tasks[slices.IndexFunc(f.Tasks, func(t *task) bool { return t.ID == got[0].Id })]
	t.Lease = got[0].LeaseToken
	return t
}

// fail fails the next task of a queue.
func (f *filler) fail(q queue, failure string) *task {
	return f.failLeased(f.take(q, ages), failure)
}

func (f *filler) failLeased(t *task, failure string) *task {
	f.call("TaskService/FailTasks", t.request(`"failures":[{"leaseToken":%s,%s}]`, encode(t.Lease), failure))
	t.Lease = nil
	return t
}

// finish completes the next task of a queue.
func (f *filler) finish(q queue) *task {
	t := f.take(q, ages)
	f.complete(q, t.Lease)
	f.ended(t)
	return t
}

// drop notes that a task is not to be delivered.
func (f *filler) drop(t *task) {
	f.Tasks = slices.DeleteFunc(f.Tasks, func(other *task) bool { return other == t })
}

// ended is drop for a task that its queue soon forgets.
func (f *filler) ended(t *task) {
	f.drop(t)
	f.Answers = append(f.Answers, exchange{Method: "TaskService/GetTask", Request: json.RawMessage(t.request(`"id":%q`, t.ID)), Fleeting: true})
}

// reaches waits until a task is in a state.
func (f *filler) reaches(t *task, state v1.TaskState) {
	await.True(f.t, "a task of "+t.Queue+" is "+state.String(), func() bool {
		answer, _ := f.invoke(f.node.Key, "TaskService/GetTask", t.request(`"id":%q`, t.ID)) // it may be on its way
		return answer.(*v1.GetTaskResponse).GetTask().GetState() == state
	})
}

// waits notes that a task waits for a time that will not come.
func (f *filler) waits(t *task) {
	f.step("TaskService/RescheduleTask", t.request(`"id":%q,"delay":"0s"`, t.ID), `{}`)
}

// dead notes that a task has to be redriven.
func (f *filler) dead(t *task) {
	f.step("QueueService/RedriveDeadTasks", t.request(`"ids":[%q]`, t.ID), `{"redriven":"1"}`)
}
