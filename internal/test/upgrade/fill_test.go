package upgrade

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
)

const (
	// second is the release that brought most features, and changed the meaning of some fields.
	second = "1c08e9f6"
	// third brought results, backups and PostgreSQL.
	third = "e1517758"
	// fourth brought steps, failure handlers, holds and the outbox.
	fourth = "229672a9"
	// fifth brought the history, messages, parallel waits, value codecs and version 2 of the outbox.
	fifth = "04c242f4"
)

// fill lets a release use every feature that it stores, twice: before a clean stop, which leaves rows, and before
// kill -9, which leaves entries in the log. It returns the packed directory, or the dump if there is a database, and the report.
func fill(t *testing.T, commit string, database *pgtest.Server) (archive []byte, r report) {
	require.Contains(t, releases.Commits(), commit, "add it to releases.txt first")
	f := &filler{node: newNode(t, buildWithLongLimits(t, commit)), commit: commit}
	f.Env = append(f.Env, agesAllowed...)
	if f.since(fifth) {
		// By default, a development server keeps ended tasks for a week, after which its answers would change.
		f.Set("MATCHING_KEEP_COMPLETED=0s")
		f.Encoded = newEncodedValues()
	}
	f.buckets = 250
	f.database = database
	f.start()
	if f.since(third) {
		f.restored()
	}
	if f.since(fourth) {
		f.restoredQueue()
	}
	if f.since(second) {
		f.node.Key = f.run("access bootstrap")
	}
	f.namespace("rows")

	// The restart is also a step of doubling the buckets.
	f.run("shard split start --yes")
	f.run("shard split status --watch")
	f.stop()
	f.buckets *= 2
	f.start()
	await.NoError(t, "the buckets are doubled", func() error {
		_, err := f.try("shard split finish")
		return err
	})

	f.namespace("log")
	f.store()
	if !f.since(second) {
		f.oddities()
	}
	if f.since(third) {
		f.backedUp()
		f.Level = f.call("ServerService/GetServerInfo", `{}`).(*v1.GetServerInfoResponse).Level
	}
	f.answer()
	if f.since(second) {
		f.runningOperation()
	}
	f.Kill()
	if database != nil {
		archive = dump(t, database)
	} else {
		archive = pack(t, f.Dir)
	}

	f.start()
	f.noteOrder("rows")
	f.noteOrder("log")
	f.stop()
	f.Buckets = f.buckets
	f.Key = f.node.Key
	return archive, f.report
}

func (f *filler) namespace(name string) {
	if f.since(second) {
		f.quotas(name)
	}
	f.states(name)
	f.settings(name)
	f.ranks(name)
	f.sticky(name)
	if f.since(second) {
		f.keys(name)
		f.unique(name)
		f.schedules(name)
		f.dependencies(name)
		f.failures(name)
		f.operations(name)
		f.accessKeys(name)
	}
	if f.since(third) {
		f.results(name)
		f.attempts(name)
		f.successors(name)
		f.declared(name)
	}
	if f.since(fourth) {
		f.runs(name)
		f.children(name)
		f.failureHandlers(name)
		f.holds(name)
		f.suspects(name)
	}
	if f.since(fifth) {
		f.history(name)
		f.parallelWaits(name)
		f.messages(name)
		f.handledFailures(name)
		f.stepOperations(name)
		f.lostPoll(name)
		f.relayed(name)
		f.encoded(name)
	}
	f.question("QueueService/ListQueues", fmt.Sprintf(`{"namespace":%q}`, name))
	f.run(fmt.Sprintf("shard call kv.put %s Zoë", name))
	f.Answers = append(f.Answers, exchange{Command: "shard call kv.get " + name})
}

// states leaves tasks in every state, with and without the optional fields.
func (f *filler) states(namespace string) {
	q := f.create(namespace, "states", `"partitions":1`)
	const slowRetry = `"retry":{"initialBackoff":"` + ages + `","maxBackoff":"` + ages + `","multiplier":1.5,"jitter":0.1}`
	for _, fields := range []string{
		`"kind":"bare"`,
		`"kind":"full","payload":"AP8KgA==","headers":{"name":"Zoë","empty":""},"timeToLive":"3000000000s","maxAttempts":7,` +
			`"leaseTime":"90s","priority":2,"fairnessKey":"tenant","fairnessWeight":2.5,` + slowRetry,
	} {
		f.add(q, fields)
		f.finish(q)

		f.add(q, fields)
		f.take(q, ages)

		f.add(q, fields)
		f.call("TaskService/ExtendLeases", q.request(`"extensions":[{"leaseToken":%s,"leaseTime":%q}]`, encode(f.take(q, "600s").Lease), ages))

		// A second lease, of a task that has left the backlog.
		f.add(q, fields)
		f.fail(q, `"error":"once","retryDelay":"0.001s"`)
		f.take(q, ages)

		f.add(q, fields)
		f.waits(f.fail(q, `"error":"timeout after 5 s","retryDelay":"`+ages+`"`))

		f.add(q, fields)
		f.dead(f.fail(q, `"error":"no route to Zoë","notRetryable":true`))

		f.waits(f.add(q, fields+`,"runAt":"2070-01-02T03:04:05.678Z"`))

		cancelled := f.add(q, fields)
		f.call("TaskService/CancelTask", q.request(`"id":%q`, cancelled.ID))
		f.ended(cancelled)
	}

	f.add(q, `"kind":"abandoned","maxAttempts":1`)
	abandoned := f.take(q, "0.1s")
	f.reaches(abandoned, v1.TaskState_TASK_STATE_DEAD)
	abandoned.Lease = nil
	f.dead(abandoned)

	// Three more ways to be ready: released, redriven, and after a delay.
	f.add(q, `"kind":"released"`)
	released := f.take(q, ages)
	f.add(q, `"kind":"redriven"`)
	redriven := f.fail(q, `"error":"by mistake","notRetryable":true`)
	f.call("QueueService/RedriveDeadTasks", q.request(`"ids":[%q]`, redriven.ID))
	f.call("TaskService/ReleaseTasks", q.request(`"leaseTokens":[%s]`, encode(released.Lease)))
	released.Lease = nil
	f.add(q, `"kind":"due","runAt":"2020-01-01T00:00:00Z"`)

	everyByte := make([]byte, 256)
	for i := range everyByte {
		everyByte[i] = byte(i)
	}
	f.add(q, `"kind":"binary","payload":`+encode(everyByte))
	f.add(q, `"kind":"large","payload":`+encode(bytes.Repeat(everyByte, 2500)))
	f.add(q, `"kind":"mortal","timeToLive":"`+ages+`"`)
}

// settings leaves queues with every setting, one that is paused, one that has shrunk, and the traces of a deleted one.
func (f *filler) settings(namespace string) {
	wide := f.create(namespace, "wide", `"partitions":4,"leaseTime":"45s","maxAttempts":9,"timeToLive":"`+ages+`",
		"retry":{"initialBackoff":"2s","maxBackoff":"60s","multiplier":3,"jitter":0},"rateLimit":5000,"keyRateLimit":4000,
		"fairnessKeys":[{"key":"gold","weight":3,"rateLimit":3000}]`)
	shrunk := f.create(namespace, "shrunk", `"partitions":3`)
	for i := range 16 {
		f.add(wide, fmt.Sprintf(`"kind":"k%d","fairnessKey":"gold"`, i))
		f.add(shrunk, `"kind":"k"`)
	}
	f.finish(wide)
	f.call("QueueService/UpdateQueue", shrunk.request(`"config":{"partitions":1},"updateMask":"partitions"`))

	f.add(f.create(namespace, "scaled", `"scaling":{"mode":"MODE_SHADOW","minPartitions":1,"maxPartitions":8,
		"up":[{"window":"60s","rate":500}],"down":[{"window":"600s","rate":100}],"backlogBase":1000,"backlogReset":100,"backlogCap":100000}`), `"kind":"k"`)

	paused := f.create(namespace, "paused", "")
	f.add(paused, `"kind":"k"`)
	f.call("QueueService/PauseQueue", paused.request(""))
	f.step("TaskService/PollTasks", paused.request(`"identity":"worker","wait":"0.05s"`), `{"tasks":[]}`)
	f.step("QueueService/ResumeQueue", paused.request(""), `{}`)

	again := queue{Namespace: namespace, Queue: "again"}
	f.send(again, `"kind":"deleted"`)
	f.call("QueueService/DeleteQueue", again.request(`"force":true`))
	f.send(f.create(namespace, again.Queue, ""), `"kind":"purged"`)
	f.call("QueueService/PurgeQueue", again.request(""))
	f.add(again, `"kind":"k"`)
}

// ranks leaves a backlog whose order follows from priorities and from the weights of fairness keys.
func (f *filler) ranks(namespace string) {
	q := f.create(namespace, "ranks", `"partitions":1`)
	for i := range 24 {
		key := i / 8
		f.add(q, fmt.Sprintf(`"kind":"k","priority":%d,"fairnessKey":%q,"fairnessWeight":%d`, []int{5, 3, 1, 3}[i%4], []string{"", "ann", "ben"}[key], 1+key))
	}
	f.finish(q)
}

// noteOrder notes the order in which the release delivers the tasks of ranks.
func (f *filler) noteOrder(namespace string) {
	q, previous := queue{Namespace: namespace, Queue: "ranks"}, ""
	for f.counts(q).Ready > 0 {
		t := f.take(q, ages)
		t.Lease, t.Behind, previous = nil, previous, t.ID
	}
}

func (f *filler) sticky(namespace string) {
	q := f.create(namespace, "sticky", "")
	q.Sticky = "host-7"
	f.poll(q, 1, ages) // an add needs a worker that has polled
	f.add(q, `"kind":"k","payload":"AQ=="`)
	f.add(q, `"kind":"k","payload":"Ag=="`)
}

// store changes what operators can change about buckets and replica sets.
func (f *filler) store() {
	f.run("shard pin 1-100,300")
	f.run("shard readonly on 499")
	f.run("shard rebalance off")
	f.question("ClusterService/DescribeBuckets", `{}`)
	f.Steps = append(f.Steps, exchange{Command: "shard rebalance status", Answer: decode(f.t, `{"on":false}`)})
}

// oddities uses what only the first release accepted.
func (f *filler) oddities() {
	f.add(f.create("log", ".", ""), `"kind":"k"`)
	f.add(f.create("log", "..", ""), `"kind":"k"`)
	q := f.create("..", "odd", "")
	f.question("QueueService/ListQueues", `{"namespace":".."}`)
	// What it has made of the priority is in its answer to GetTask.
	delete(f.add(q, `"kind":"k","priority":9`).Content, "priority")
}
