//go:build linux

package main

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Exercises of the features with which operators inspect and manage queues.

func (x *exerciser) explain() (check func()) {
	x.create("")
	id := x.add(`"kind":"work"`)
	x.call("QueueService/PauseQueue", "")
	return func() {
		x.await("QueueService/ExplainQueue", "", `"explanation":{"cause":"CAUSE_PAUSED"}`)
		x.expect(x.call("TaskService/ExplainTask", `"id":%q`, id), `"state":"TASK_STATE_READY"`)
	}
}

// listTasks continues a listing with the page token of another version.
func (x *exerciser) listTasks() (check func()) {
	const request = `"filter":{"kinds":["wanted"]},"pageSize":1`
	x.create("")
	first := x.add(`"kind":"wanted"`)
	x.add(`"kind":"other"`)
	second := x.add(`"kind":"wanted"`)
	page := x.call("TaskService/ListTasks", request).(*v1.ListTasksResponse)
	x.expect(page, `"tasks":[{"id":%q}]`, first)
	return func() {
		x.expect(x.call("TaskService/ListTasks", request+`,"pageToken":%q`, page.NextPageToken), `"tasks":[{"id":%q}]`, second)
	}
}

// operations moves tasks so slowly that nodes restart meanwhile.
func (x *exerciser) operations() (check func()) {
	const tasks = 15
	x.create("")
	target := x.otherQueue("target")
	for range tasks {
		x.add(`"kind":"work"`)
	}
	x.call("QueueService/UpdateTasks", `"operationId":"move","all":true,"action":"TASK_ACTION_MOVE","toQueue":%q,"rateLimit":1`, target.queue)
	return func() {
		x.await("QueueService/GetOperation", `"id":"move"`, fmt.Sprintf(`"operation":{"state":"STATE_DONE","changed":"%d"}`, tasks))
		target.await("QueueService/DescribeQueue", "", fmt.Sprintf(`"counts":{"ready":"%d"}`, tasks))
		x.deliversNothing()
	}
}

func (x *exerciser) skipReasons() (check func()) {
	x.create("")
	x.leased(`"kind":"work"`)
	x.call("QueueService/UpdateTasks", `"operationId":"urgent","filter":{"states":["TASK_STATE_LEASED"]},"action":"TASK_ACTION_SET_PRIORITY","priority":1`)
	return func() {
		x.await("QueueService/GetOperation", `"id":"urgent"`, `"operation":{"state":"STATE_DONE","skips":[{"reason":"REASON_LEASED","count":"1"}]}`)
	}
}

func (x *exerciser) quotas() (check func()) {
	x.namespace = x.queue
	x.change("NamespaceService/CreateNamespace", `"quotas":{"partitionsPerQueue":2}`)
	return func() {
		x.refused(reason.QuotaExceeded, "QueueService/CreateQueue", `"config":{"partitions":3}`)
		x.create("")
	}
}

// putSchedule stores a schedule that does not fire by itself during the run. Those of the load do.
func (x *exerciser) putSchedule(name, owner, cron string) {
	x.call("ScheduleService/PutSchedule", `"name":%q,"owner":%q,"spec":{"cron":%q,"startAt":"2070-01-01T00:00:00Z","task":{"kind":"report"}}`, name, owner, cron)
}

func (x *exerciser) schedules() (check func()) {
	x.create("")
	x.putSchedule("nightly", "", "0 3 * * *")
	return func() {
		id := switchyard.NewID()
		x.change("ScheduleService/RunSchedule", `"name":"nightly","taskId":%q`, id)
		x.expect(x.take(id), `"kind":"report"`)
	}
}

func (x *exerciser) cronSpellings() (check func()) {
	x.create("")
	x.putSchedule("weekly", "", "*/60 3 * January Monday")
	return func() {
		x.expect(x.call("ScheduleService/GetSchedule", `"name":"weekly","nextFires":1`), `"schedule":{"nextFires":["2070-01-06T03:00:00Z"]}`)
	}
}

func (x *exerciser) scheduleOwners() (check func()) {
	owner := x.queue
	x.create("")
	x.putSchedule("declared", owner, "0 3 * * *")
	x.putSchedule("foreign", "another", "0 3 * * *")
	x.putSchedule("omitted", owner, "0 3 * * *")
	prune := func() {
		x.call("ScheduleService/PruneSchedules", `"owner":%q,"queues":[%[2]q],"keep":[{"queue":%[2]q,"name":"declared"}],"grace":"0s"`, owner, x.queue)
	}
	prune() // The first call marks the schedule, and the second deletes it.
	return func() {
		prune()
		x.expect(x.call("ScheduleService/ListSchedules", ""), `"schedules":[{"name":"declared"},{"name":"foreign"}]`)
	}
}

// backupRecord accepts the record of a later backup too, because the cluster keeps only the last.
func (x *exerciser) backupRecord() (check func()) {
	made := time.Now().UTC().Truncate(time.Second)
	x.call("BackupService/RecordBackup", `"backup":{"id":%q,"time":%q,"location":"backups"}`, x.queue, made.Format(time.RFC3339))
	return func() {
		last := x.call("BackupService/DescribeBackups", "").(*v1.DescribeBackupsResponse).GetLast()
		if last.GetTime().AsTime().Before(made) {
			x.note("the last backup", fmt.Errorf("want one since %v, got %v", made, last))
		}
	}
}

func (x *exerciser) restoreQueue() (check func()) {
	location := filepath.Join(x.run.dir, x.queue)
	x.create("")
	id := x.add(`"kind":"work","payload":"AP8="`)
	x.command("backup", "create", location)
	x.change("QueueService/DeleteQueue", `"force":true`)
	return func() {
		x.command("restore", location, "--queue", x.queue)
		x.expect(x.take(id), `"payload":"AP8="`)
	}
}

// restoreQueueIsRefused asks the server, since the command line would refuse by itself.
func (x *exerciser) restoreQueueIsRefused() {
	x.refused(reason.FeatureNotEnabled, "BackupService/RestoreTasks", `"backup":"nightly"`)
}

func (x *exerciser) queueFiles() (check func()) {
	x.create("")
	x.putSchedule("filed", "queue apply", "0 3 * * *")
	x.putSchedule("foreign", "another", "0 3 * * *")
	return func() {
		plan := x.call("QueueService/PlanQueues", `"queues":[{"name":%q}]`, x.queue)
		x.expect(plan, `"queues":[{"schedules":[{"name":"filed","change":"PLANNED_CHANGE_DELETE"}]}]`)
	}
}
