package model

import (
	"cmp"
	"context"
	"slices"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// worldSteps are the kinds of steps, with how often they occur.
var worldSteps = map[string]int{
	"add": 36, "poll": 14, "wait": 6, "complete": 6, "retry": 5, "fail": 6, "release": 2, "snooze": 4, "abandon": 3, "reschedule": 4,
	"cancel": 3, "purge": 1, "redrive": 6, "move": 3, "close": 2, "schedule": 4, "pause": 2, "set": 8, "partitions": 4, "kill": 8,
	"handover": 1, "sleep": 2, "add many": 8, "repeat": 4, "stop": 2, "confirm": 3, "newer": 10,
}

func (t *trial) step(kind string) {
	switch kind {
	case "add":
		t.add()
	case "add many":
		t.addMany()
	case "newer":
		t.addNewer()
	case "stop":
		t.stop()
	case "confirm":
		t.confirm()
	case "repeat":
		t.repeat()
	case "poll":
		t.poll(t.site())
	case "wait":
		t.wait()
	case "complete", "retry", "fail", "release", "snooze", "abandon":
		t.with(kind, t.endLease, leased)
	case "reschedule":
		t.with(kind, t.change, waiting)
	case "cancel":
		t.with(kind, t.change, waiting, leased, dead)
	case "redrive", "move":
		t.with(kind, t.change, dead)
	case "purge":
		t.purge()
	case "close":
		t.closeBatch()
	case "schedule":
		t.putSchedule()
	case "pause":
		t.pause(true)
		t.step(pick(t.r, "add", "complete", "retry", "redrive", "schedule", "kill"))
		t.rest()
		t.poll(t.sites[0])
		t.pause(false)
	case "set":
		t.set()
	case "partitions":
		t.meet(kind)
		t.update(&v1.QueueConfig{Partitions: map[int32]int32{1: 4, 4: 16, 16: 2, 2: 4}[t.sites[0].Partitions]}, "partitions")
	case "kill":
		t.kill()
	case "handover":
		t.note("the partitions go to other nodes")
		t.c.move(false)
		time.Sleep(time.Second)
	case "sleep":
		for range 6 {
			time.Sleep(margin / 2)
			t.rest()
		}
	}
}

// prepare picks a kind of step, and tries to give it the leased or dead task that it needs.
func (t *trial) prepare(kinds ...string) string {
	kind := pick(t.r, kinds...)
	switch kind {
	case "complete", "retry", "fail", "release", "snooze", "abandon":
		if t.any(leased) == nil {
			t.poll(t.sites[0])
			t.rest()
		}
	case "redrive", "move":
		if t.any(dead) == nil {
			t.step(t.prepare("fail"))
			t.rest()
		}
	}
	return kind
}

// site picks a queue. Most happens in the first.
func (t *trial) site() *site { return t.sites[t.r.IntN(6)/5] }

// seconds picks a duration. It is long enough for several steps to happen within it.
func (t *trial) seconds() *durationpb.Duration {
	return durationpb.New(pick[time.Duration](t.r, 7, 13, 29) * time.Second)
}

// any picks a job in one of the states, or returns nil.
func (t *trial) any(states ...state) *job {
	return cmp.Or(some(t.r, t.where(func(j *job) bool { return slices.Contains(states, j.state) }), 1)...)
}

func (t *trial) with(kind string, do func(string, *job), states ...state) {
	if j := t.any(states...); j != nil {
		t.note("%s %v", kind, j)
		j.met[kind] = true
		do(kind, j)
	}
}

func (t *trial) create() {
	for _, f := range worldFeatures {
		t.likes[f] = t.r.IntN(3) == 0
	}
	for i, name := range []string{"a", "b"} {
		c := &v1.QueueConfig{Partitions: pick[int32](t.r, 1, 4, 4), Ordered: t.r.IntN(2) == 0}
		c.SkipDead = c.Ordered && t.r.IntN(2) == 0
		if i == 0 && t.likes["dead letter"] {
			c.DeadLetterQueue = "b"
		}
		if t.r.IntN(4) == 0 {
			c.TimeToLive = durationpb.New(45 * time.Second)
		}
		send(t, (*node).CreateQueue, &v1.CreateQueueRequest{Queue: name, Config: c})
		t.sites[i] = &site{QueueConfig: c, name: name}
	}
	t.set()
	t.set()
}

// set changes a setting of the first queue.
func (t *trial) set() {
	limit := pick(t.r, nil, proto.Int32(0), proto.Int32(1), proto.Int32(1), proto.Int32(2), proto.Int32(3))
	switch t.r.IntN(8) {
	case 0, 1:
		t.update(&v1.QueueConfig{KeyConcurrency: limit}, "key_concurrency")
	case 2:
		t.update(&v1.QueueConfig{KeyOverrides: []*v1.KeyOverride{{Key: "x", Concurrency: proto.Int32(t.r.Int32N(3))}}}, "key_overrides")
	case 3:
		t.update(&v1.QueueConfig{Concurrency: limit}, "concurrency")
	case 4:
		t.update(&v1.QueueConfig{DeadLetterQueue: pick(t.r, "", "b", "b")}, "dead_letter_queue")
	case 5:
		t.update(&v1.QueueConfig{DeadMaxCount: t.r.Int64N(3), DeadMaxAge: pick(t.r, nil, t.seconds())}, "dead_max_count", "dead_max_age")
	case 6:
		t.update(&v1.QueueConfig{MaxLength: 3 + t.r.Int64N(8), DropOldest: t.r.IntN(2) == 0, MaxDependents: t.r.Int64N(3)},
			"max_length", "drop_oldest", "max_dependents")
	case 7:
		t.update(&v1.QueueConfig{SkipDead: t.sites[0].Ordered}, "skip_dead")
	}
}

func (t *trial) update(c *v1.QueueConfig, paths ...string) {
	t.sites[0].movedDead = t.sites[0].movedDead || t.sites[0].DeadLetterQueue != ""
	req := &v1.UpdateQueueRequest{Queue: "a", Config: c, UpdateMask: &fieldmaskpb.FieldMask{Paths: paths}}
	t.sites[0].QueueConfig = send(t, (*node).UpdateQueue, req).GetQueue().GetConfig()
}

func (t *trial) pause(on bool) {
	if t.sites[0].paused = on; on {
		send(t, (*node).PauseQueue, &v1.PauseQueueRequest{Queue: "a"})
	} else {
		send(t, (*node).ResumeQueue, &v1.ResumeQueueRequest{Queue: "a"})
	}
}

// kill lets a node die at one of the writes that a step causes, or else after them.
func (t *trial) kill() {
	kind := t.prepare("add", "add", "add many", "complete", "fail", "snooze", "cancel", "redrive", "move", "schedule", "partitions",
		"close", "purge", "set", "retry", "reschedule", "newer", "confirm")
	f := &t.c.fuse
	f.lastArrives.Store(t.r.IntN(2) == 0)
	f.writesLeft.Store(1 + t.r.Int64N(4))
	t.note("a node will be killed at write %d, which arrives: %v", f.writesLeft.Load(), f.lastArrives.Load())
	t.meet("kill")
	t.step(kind)
	time.Sleep(grace)
	synctest.Wait()
	if f.writesLeft.Swap(0) > 0 {
		t.c.node(t.r.Int()).store.kill()
	}
	// Messages that the kill has held up do not always show in the state of a task.
	time.Sleep(time.Second)
}

func (t *trial) pollRequest(s *site) *v1.PollTasksRequest {
	// Leases outlast the program, unless a step abandons them.
	req := &v1.PollTasksRequest{Queue: s.name, MaxTasks: pick[int32](t.r, 1, 2, 10), Wait: durationpb.New(time.Second / 2), LeaseTime: durationpb.New(time.Hour)}
	if s.Ordered {
		req.MaxTasksPerKey = min(req.MaxTasks, pick[int32](t.r, 1, 1, 3))
	}
	return req
}

// poll checks that only what may start does, and that something starts if anything may.
func (t *trial) poll(s *site) {
	req := t.pollRequest(s)
	for begin := time.Now(); ; t.rest() {
		want := t.startable(s)
		got := send(t, (*node).PollTasks, req).GetTasks()
		if t.take(s, req, got); len(got) > 0 || len(want) == 0 {
			return
		}
		t.require(time.Since(begin) < waitLimit, "%v may start, but polls get nothing", want)
	}
}

// wait takes a step while a poll is waiting, so that a task can start in the very write that frees it.
func (t *trial) wait() {
	s := t.sites[0]
	for len(t.startable(s)) > 0 {
		t.poll(s)
		t.rest()
	}
	req, n := t.pollRequest(s), t.c.node(t.r.Int())
	done := make(chan error, 1)
	var resp *v1.PollTasksResponse
	go func() {
		var err error
		resp, err = n.PollTasks(context.Background(), req)
		done <- err
	}()
	if time.Sleep(2 * grace); len(done) == 0 {
		t.step(pick(t.r, "add", "add", "complete", "release", "retry", "fail", "cancel", "redrive", "reschedule"))
	}
	err := <-done
	t.note("the poll that waited, %v -> %v", req, resp)
	t.require(err == nil, "a waiting poll: %v", err)
	_ = t.look() // the step may have freed the tasks indirectly; their leases are still unknown to the model
	t.take(s, req, resp.GetTasks())
}

func (t *trial) take(s *site, req *v1.PollTasksRequest, tasks []*v1.LeasedTask) {
	var got []*job
	for _, g := range tasks {
		j := cmp.Or(t.where(func(j *job) bool { return j.site == s && j.Id == g.Id && j.state == waiting })...)
		t.require(j != nil, "%s starts, but was not waiting", g.Id)
		may, _ := t.mayStart(j, got, req.MaxTasksPerKey)
		if !may && s.DropOldest {
			_ = t.look() // The task ahead of it may have been dropped while the poll waited.
			may, _ = t.mayStart(j, got, req.MaxTasksPerKey)
		}
		t.require(may, "%v must not start", j)
		t.require(g.Attempt == j.attempt+1 && string(g.Payload) == string(j.Payload) && g.Sequence == j.sequence,
			"%v should start with attempt %d, payload %s and sequence %d", j, j.attempt+1, j.Payload, j.sequence)
		j.state, j.started, j.expires, j.attempt, j.token = leased, true, time.Time{}, g.Attempt, g.LeaseToken
		got = append(got, j)
	}
}

// endLease leaves the results to look, which sees whether the task has changed as it should.
func (t *trial) endLease(kind string, j *job) {
	queue, tokens, delay := j.site.name, [][]byte{j.token}, t.seconds()
	due := time.Now().Add(delay.AsDuration())
	if kind == "release" || kind == "retry" && j.Retry.GetNoBackoff() {
		delay, due = nil, time.Time{}
	}
	switch kind {
	case "complete":
		send(t, (*node).CompleteTasks, &v1.CompleteTasksRequest{Queue: queue, LeaseTokens: tokens})
		t.end(j, completed)
	case "retry", "fail":
		f := &v1.FailTasksRequest_Failure{LeaseToken: j.token, RetryDelay: delay, NotRetryable: kind == "fail"}
		send(t, (*node).FailTasks, &v1.FailTasksRequest{Queue: queue, Failures: []*v1.FailTasksRequest_Failure{f}})
		if f.NotRetryable {
			t.end(j, dead)
		} else {
			t.retry(j, due)
		}
	case "release", "snooze":
		send(t, (*node).ReleaseTasks, &v1.ReleaseTasksRequest{Queue: queue, LeaseTokens: tokens, Delay: delay})
		j.state, j.due, j.attempt = waiting, due, j.attempt-1
	case "abandon":
		e := &v1.ExtendLeasesRequest_Extension{LeaseToken: j.token, LeaseTime: durationpb.New(time.Second)}
		send(t, (*node).ExtendLeases, &v1.ExtendLeasesRequest{Queue: queue, Extensions: []*v1.ExtendLeasesRequest_Extension{e}})
		j.abandoned = true
		if t.rest(); j.stored() && t.r.IntN(3) == 0 {
			send(t, (*node).CompleteTasks, &v1.CompleteTasksRequest{Queue: queue, LeaseTokens: tokens, AcceptExpired: true})
			t.end(j, completed)
		}
	}
}

// stop cancels a running task, and tries to get its slot.
func (t *trial) stop() {
	if j := t.any(leased); j != nil {
		t.change("cancel", j)
		t.rest()
		t.poll(j.site)
	}
}

// confirm lets the worker of a cancelled task say that it has stopped, or only learn of the cancellation.
func (t *trial) confirm() {
	switch j := cmp.Or(t.where(func(j *job) bool { return j.stopping && j.stopsAt.IsZero() })...); {
	case j == nil:
	case t.r.IntN(3) == 0:
		e := &v1.ExtendLeasesRequest_Extension{LeaseToken: j.token}
		j.stopsAt = time.Now().Add(15 * time.Second)
		send(t, (*node).ExtendLeases, &v1.ExtendLeasesRequest{Queue: j.site.name, Extensions: []*v1.ExtendLeasesRequest_Extension{e}})
	default:
		send(t, (*node).ReleaseTasks, &v1.ReleaseTasksRequest{Queue: j.site.name, LeaseTokens: [][]byte{j.token}})
		j.stopping = false
	}
}

// change does what an operator can do with one task.
func (t *trial) change(kind string, j *job) {
	queue, key := j.site.name, pick(t.r, "", j.Key)
	switch kind {
	case "cancel":
		send(t, (*node).CancelTask, &v1.CancelTaskRequest{Queue: queue, Id: j.Id, Key: key})
		t.cancel(j)
	case "reschedule":
		delay := t.seconds()
		if j.due = time.Now().Add(delay.AsDuration()); !j.expires.IsZero() || t.r.IntN(2) == 0 {
			delay, j.due = nil, time.Time{}
		}
		send(t, (*node).RescheduleTask, &v1.RescheduleTaskRequest{Queue: queue, Id: j.Id, Key: key, Delay: delay})
	case "redrive":
		send(t, (*node).RedriveDeadTasks, &v1.RedriveDeadTasksRequest{Queue: queue, Ids: []string{j.Id}})
		t.redrive(j)
	case "move":
		to := t.sites[1-slices.Index(t.sites[:], j.site)]
		req := &v1.RedriveDeadTasksRequest{Queue: queue, Ids: []string{j.Id}, ToQueue: to.name}
		if t.linked(j) {
			_, err := ask(t, (*node).RedriveDeadTasks, req)
			t.require(err != nil, "task %s was moved away from its parents or dependents", j.Id)
			return
		}
		resp, err := ask(t, (*node).RedriveDeadTasks, req)
		if reason.Of(err) == reason.InvalidRequest {
			time.Sleep(grace) // A dead task does not show whether it has heard that its last link has ended.
			resp, err = ask(t, (*node).RedriveDeadTasks, req)
		}
		t.note("%T %v -> %v", req, req, resp)
		if reason.Of(err) == reason.Overloaded && len(t.in(to, onTheWay)) > 0 {
			return // The destination has no room for earlier tasks, so this one stays.
		}
		t.require(err == nil || t.shaken(), "%T: %v", req, err)
		t.move(j, to, true)
	}
}

func (t *trial) purge() {
	s, includeDead := t.site(), t.r.IntN(2) == 0
	send(t, (*node).PurgeQueue, &v1.PurgeQueueRequest{Queue: s.name, IncludeDead: includeDead})
	// A task may die of its purged parent before its own turn comes.
	s.purging = true
	for _, j := range t.in(s, waiting) {
		j.purged, j.met["purge"] = true, true
	}
	if includeDead {
		for _, j := range t.in(s, dead) {
			// It may leave for its dead-letter queue first, once the purge has cut its links.
			if j.surplus = s.DeadLetterQueue != ""; !j.surplus {
				t.end(j, cancelled)
			}
		}
	}
}
