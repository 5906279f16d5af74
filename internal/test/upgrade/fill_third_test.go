package upgrade

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// The features that the third release brought.

// restored begins the store with the backup of another, whose queue stays paused or frozen.
func (f *filler) restored() {
	origin := &filler{node: newNode(f.t, f.Program)}
	origin.buckets = f.buckets
	origin.start()
	q := queue{Namespace: "restored", Queue: "paused"}
	f.Tasks = append(f.Tasks, origin.add(q, `"kind":"k"`))
	location := filepath.Join(origin.Dir, "backups")
	origin.run("backup create " + location)
	origin.stop()

	if f.since(fourth) {
		f.run("restore --frozen " + location)
	} else {
		f.run("restore --paused " + location)
	}
	f.question("QueueService/DescribeQueue", q.request(""))
	f.step("BackupService/ResumeRestored", `{}`, `{"queues":[{"namespace":"restored"}]}`)
}

// backedUp leaves the record of a backup.
func (f *filler) backedUp() {
	f.call("BackupService/RecordBackup", `{"backup":{"id":"nightly","time":`+encode(time.Now().UTC())+`,"location":"/var/backups/switchyard","bytes":1000}}`)
	f.question("BackupService/DescribeBackups", `{}`)
}

// returns completes the next task of a queue with a result that is kept for ages.
func (f *filler) returns(q queue, result string) *task {
	t := f.take(q, ages)
	f.call("TaskService/CompleteTasks", q.request(`"leaseTokens":[%s],"results":[%s]`, encode(t.Lease), result))
	f.drop(t)
	f.question("TaskService/GetTask", t.request(`"id":%q`, t.ID))
	f.question("TaskService/AwaitTasks", t.request(`"tasks":[{"id":%q}]`, t.ID))
	return t
}

// results leaves results in each format, tasks that are kept whole, and a result that a dependent has yet to read.
func (f *filler) results(namespace string) {
	q := f.create(namespace, "results", `"partitions":2,"keepResult":"`+ages+`","maxDependents":100`)
	for _, result := range []string{`{"payload":"AP8KgA=="}`, `{"payload":"aGk=","payloadFormat":"PAYLOAD_FORMAT_TEXT"}`} {
		f.add(q, `"kind":"k"`)
		f.returns(q, result)
	}
	parent := f.add(q, `"kind":"parent","keepCompleted":"`+ages+`"`)
	after := fmt.Sprintf(`[{"queue":"results","id":%q}]`, parent.ID)
	reader := f.add(f.create(namespace, "readers", ""), `"kind":"reader","after":`+after)
	reader.Content["after"] = decode(f.t, after)
	f.returns(q, `{"payload":"e30=","payloadFormat":"PAYLOAD_FORMAT_JSON"}`)
	f.reaches(reader, v1.TaskState_TASK_STATE_READY)

	q = f.create(namespace, "kept", `"keepCompleted":"`+ages+`","keepCompletedBytes":1000000`)
	f.add(q, `"kind":"whole","payload":`+encode([]byte(`{"name":"Zoë"}`))+`,"jsonBytes":true,"headers":{"a":"b"},"keepResult":"`+ages+`"`)
	f.fail(q, `"error":"once","retryDelay":"0.001s"`)
	whole := f.returns(q, `{"payload":"AQ=="}`)
	f.question("TaskService/ListTasks", q.request(`"filter":{"states":["TASK_STATE_COMPLETED"],"payloadContains":"Zoë"},"includePayloads":true`))
	again := &task{queue: q, ID: uuid.Must(uuid.NewV7()).String(), Content: whole.Content, Later: true}
	f.Tasks = append(f.Tasks, again)
	f.step("TaskService/RerunTask", q.request(`"id":%q,"newId":%q`, whole.ID, again.ID), `{}`)
}

// attempts leaves checkpoints, timeouts, the versions of workers and errors in parts: with a lease, a retry and a dead task.
func (f *filler) attempts(namespace string) {
	q := f.create(namespace, "attempts", `"partitions":1,"timeout":"`+ages+`"`)
	const parts = `"errorParts":{"type":"KeyError","message":"'name'","stack":"at line 1","details":{"payload":"e30=","payloadFormat":"PAYLOAD_FORMAT_JSON"}}`
	halfway := func() *task {
		t := f.add(q, `"kind":"k","timeout":"1500000000s"`)
		poll := q.request(`"identity":"worker","workerVersion":"v1.2","kinds":["k"],"onlyKinds":true,"leaseTime":%q`, ages)
		t.Lease = f.call("TaskService/PollTasks", poll).(*v1.PollTasksResponse).Tasks[0].LeaseToken
		f.call("TaskService/ReportProgress", q.request(`"reports":[{"leaseToken":%s,"checkpoint":{"payload":"AP8="}}]`, encode(t.Lease)))
		t.Content["checkpoint"] = map[string]any{"payload": "AP8="}
		return t
	}
	halfway()
	f.waits(f.failLeased(halfway(), parts+`,"retryDelay":"`+ages+`"`))
	f.dead(f.failLeased(halfway(), parts+`,"notRetryable":true`))
	f.question("QueueService/ListErrorGroups", q.request(""))

	// An operation records why it has skipped the leased task.
	f.call("QueueService/UpdateTasks", q.request(`"operationId":"skips","filter":{"states":["TASK_STATE_LEASED"]},"action":"TASK_ACTION_SET_PRIORITY","priority":1`))
	await.True(f.t, "the operation is done", func() bool { return f.operation(q, "skips").State == v1.Operation_STATE_DONE })
	require.NotEmpty(f.t, f.operation(q, "skips").Skips)
	f.question("QueueService/ListOperations", q.request(""))
}

// successors leaves a retry that newer content has superseded, and a cancelled task that still has the slot of its key.
func (f *filler) successors(namespace string) {
	q := f.create(namespace, "superseded", "")
	const unique = `"kind":"k","unique":{"value":"v","mode":"MODE_REPLACE"}`
	f.add(q, unique+`,"payload":"AQ=="`)
	outdated := f.fail(q, `"error":"once","retryDelay":"`+ages+`"`)
	f.add(q, unique+`,"payload":"Ag=="`)
	f.reaches(outdated, v1.TaskState_TASK_STATE_SUPERSEDED)
	f.ended(outdated)

	q = f.create(namespace, "stopping", `"keyConcurrency":1`)
	f.add(q, `"kind":"k","key":"ann"`)
	cancelled := f.take(q, ages)
	f.add(q, `"kind":"k","key":"ann"`)
	f.call("TaskService/CancelTask", q.request(`"id":%q`, cancelled.ID))
	f.ended(cancelled)
	f.step("TaskService/PollTasks", q.request(`"identity":"worker","wait":"0.05s"`), `{"tasks":[]}`)
	f.step("TaskService/ReleaseTasks", q.request(`"leaseTokens":[%s]`, encode(cancelled.Lease)), `{}`)
}

// declared leaves schedules with an owner and the newer spellings, one of which the owner no longer declares.
func (f *filler) declared(namespace string) {
	q := f.create(namespace, "declared", "")
	for name, cron := range map[string]string{"kept": "*/60 3 * January Monday", "omitted": "0 3 * * 4L"} {
		f.call("ScheduleService/PutSchedule", q.request(`"name":%q,"owner":"shop","spec":{"cron":%q,"startAt":"2070-01-01T00:00:00Z","task":{"kind":"k"}}`, name, cron))
	}
	f.call("ScheduleService/PruneSchedules", fmt.Sprintf(`{"namespace":%q,"owner":"shop","keep":[{"queue":"declared","name":"kept"}]}`, namespace))
	f.question("ScheduleService/ListSchedules", q.request(""))
}
