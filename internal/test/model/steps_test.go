package model

import (
	"errors"
	"fmt"
	"math"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// step carries out one operation and judges the answer.
func (r *run) step(kind string) error {
	switch kind {
	case "add":
		return r.add()
	case "poll":
		return r.poll()
	case "wait":
		return r.wait()
	case "complete", "fail", "release", "extend", "checkpoint":
		return r.end(kind)
	case "sleep":
		if r.r.IntN(20) == 0 { // ids are forgotten after ten minutes
			r.q.meet("long sleep")
			return r.pass(11 * time.Minute)
		}
		return r.pass(r.millis(100, 300, 1000, 3000).AsDuration())
	case "restart", "move":
		return r.disturb(kind)
	case "create":
		return r.create()
	case "finish":
		return r.finish()
	}
	if !r.q.exists {
		_, err := call(r, r.node().DescribeQueue, &v1.DescribeQueueRequest{Queue: r.name})
		return expect(err, reason.QueueNotFound)
	}
	switch kind {
	case "get", "cancel":
		return r.one(kind)
	case "pause", "resume":
		return r.pause(kind == "pause")
	case "await":
		return r.await()
	case "purge":
		return r.purge()
	case "dead":
		return r.dead()
	case "redrive":
		return r.redrive()
	case "repeat":
		return r.repeat()
	case "race":
		return r.race()
	case "crowd":
		return r.crowd()
	case "set", "partitions":
		return r.set(kind)
	case "delete":
		return r.delete(r.r.IntN(3) > 0)
	case "count":
		return r.count()
	}
	return errors.New("unknown operation")
}

func (r *run) add() error {
	var tasks []*v1.TaskSpec
	for range pick(r.r, 1, 1, 2, 5) {
		// Ids are remembered for ten minutes.
		if young := r.q.young(); len(young) > 0 && r.r.IntN(5) == 0 {
			tasks = append(tasks, pick(r.r, young...).spec)
		} else {
			tasks = append(tasks, r.spec())
		}
	}
	if r.r.IntN(5) == 0 {
		tasks = append(tasks, tasks[0])
	}
	return r.addTasks(tasks)
}

func (r *run) addTasks(tasks []*v1.TaskSpec) error {
	now := time.Now()
	req := &v1.AddTasksRequest{Queue: r.name}
	for _, s := range tasks {
		req.Tasks = append(req.Tasks, proto.CloneOf(s))
	}
	resp, err := call(r, r.node().AddTasks, req)
	if err != nil {
		return err
	}
	return r.added(tasks, resp.GetResults(), now)
}

// added judges the results of an add and takes over its tasks.
func (r *run) added(tasks []*v1.TaskSpec, results []*v1.AddTasksResponse_Result, now time.Time) error {
	r.q.exists = true
	for i, got := range results {
		s := tasks[i]
		ttl := r.q.config.GetTimeToLive().AsDuration()
		if s.GetTimeToLive() != nil {
			ttl = s.GetTimeToLive().AsDuration()
		}
		due := now
		if s.GetRunAt() != nil && s.GetRunAt().AsTime().After(now) {
			due = s.GetRunAt().AsTime()
		}
		if ttl > 0 && !due.Before(now.Add(ttl)) {
			if got.GetError().GetReason() != reason.InvalidTime {
				return fmt.Errorf("task %s would expire before its time, and is taken", s.GetId())
			}
			continue
		}
		if got.GetError() != nil {
			return fmt.Errorf("task %s is refused: %v", s.GetId(), got.GetError())
		}
		if old := r.q.find(s.GetId()); old != nil {
			old.met["added again"] = true
			if !got.GetAlreadyAdded() {
				return fmt.Errorf("task %s, which is %v, is added again as if it were new", s.GetId(), old.shown(now))
			}
			continue
		}
		if got.GetAlreadyAdded() {
			return fmt.Errorf("the new task %s is said to have been added before", s.GetId())
		}
		t := &task{spec: s, added: now, due: due, met: map[string]bool{"add": true}}
		if ttl > 0 {
			t.expires = now.Add(ttl)
			t.met["time to live"] = true
		}
		for feature, has := range map[string]bool{"delay": due.After(now), "priority": s.GetPriority() != 0, "own attempts": s.GetMaxAttempts() > 0,
			"fairness key": s.GetFairnessKey() != "", "own lease": s.GetLeaseTime() != nil, "own retry": s.GetRetry() != nil, "kept": s.GetKeepCompleted() != nil,
			"own timeout": s.GetTimeout() != nil, "paused": r.q.paused,
			"rate limit": r.q.config.RateLimit != nil, "partitions": r.q.config.GetPartitions() > 1, "queue attempts": r.q.config.GetMaxAttempts() > 0} {
			if has {
				t.met[feature] = true
			}
		}
		r.q.tasks = append(r.q.tasks, t)
	}
	return nil
}

func (r *run) pollRequest() *v1.PollTasksRequest {
	req := &v1.PollTasksRequest{Queue: r.name, Identity: fmt.Sprint("w", r.r.IntN(1_000_000)), MaxTasks: pick[int32](r.r, 1, 2, 10)}
	if r.r.IntN(2) == 0 {
		req.LeaseTime = r.millis(1000, 1500, 20_000)
	}
	return req
}

func (r *run) poll() error {
	req := r.pollRequest()
	req.Wait = pick(r.r, durationpb.New(0), durationpb.New(0), r.millis(50, 700))
	before := time.Now()
	could := r.q.ready(before)
	resp, err := call(r, r.node().PollTasks, req)
	if err != nil {
		return err
	}
	r.q.exists = true
	now := time.Now()
	// What others have got in the meantime comes first.
	synctest.Wait()
	if err := r.collect(); err != nil {
		return err
	}
	if len(resp.GetTasks()) > int(req.GetMaxTasks()) {
		return fmt.Errorf("%d tasks for a poll of %d", len(resp.GetTasks()), req.GetMaxTasks())
	}
	r.q.advance(now)
	if err := r.q.take(resp.GetTasks(), req.GetLeaseTime().AsDuration(), now); err != nil {
		return err
	}
	if !r.q.open() {
		return nil
	}
	if len(could) > 0 && len(resp.GetTasks()) == 0 {
		return fmt.Errorf("a poll finds nothing, though task %s is ready since %v", could[0].spec.GetId(), now.Sub(could[0].due))
	}
	last := int32(0)
	for _, g := range resp.GetTasks() {
		last = max(last, g.GetPriority())
	}
	for _, t := range could {
		// Partitions work side by side, each in its own order.
		if t.state == waiting && priorityOf(t) < last && r.q.most == 1 {
			return fmt.Errorf("a task of priority %d is handed out before %s of priority %d", last, t.spec.GetId(), priorityOf(t))
		}
	}
	return nil
}

// wait starts a poll that waits while the program goes on.
func (r *run) wait() error {
	req := r.pollRequest()
	req.Wait = r.millis(600, 3000, 15_000)
	p := &poll{lease: req.GetLeaseTime().AsDuration(), life: r.q, done: make(chan struct{})}
	r.polls = append(r.polls, p)
	n := r.node()
	r.note("a poll waits: %v", req) // before the frontend fills in its defaults
	go func() {
		defer close(p.done)
		p.resp, p.err = call(&run{begin: r.begin}, n.PollTasks, req)
		p.at = time.Now()
	}()
	r.q.exists = true
	return r.pass(grace)
}

// end ends leases, or extends them. Some of them are over.
func (r *run) end(kind string) error {
	type lease struct {
		*task
		token []byte
	}
	var all []lease
	for _, t := range r.q.in(leased) {
		all = append(all, lease{t, t.token})
	}
	all = some(r.r, all, 3)
	for _, t := range some(r.r, r.q.tasks, 2) {
		switch {
		case r.r.IntN(4) > 0 || !t.remembered() || t.token == nil:
		case t.state != leased:
			all = append(all, lease{t, t.token})
		case len(t.old) > 0:
			all = append(all, lease{t, t.old[0]})
		}
	}
	if len(all) == 0 {
		return nil
	}
	var tokens [][]byte
	for _, l := range all {
		tokens = append(tokens, l.token)
	}
	now := time.Now()
	items := make([]*v1.ItemError, len(all))
	// then takes over what has become of a lease that was valid.
	var then func(i int, t *task) error
	switch kind {
	case "complete":
		results := r.values(len(tokens))
		resp, err := call(r, r.node().CompleteTasks, &v1.CompleteTasksRequest{Queue: r.name, LeaseTokens: tokens, Results: results})
		if err != nil {
			return err
		}
		for i, result := range resp.GetResults() {
			items[i] = result.GetError()
		}
		then = func(i int, t *task) error { t.state, t.result = completed, results[i].GetPayload(); return nil }
	case "checkpoint":
		req := &v1.ReportProgressRequest{Queue: r.name}
		for i, v := range r.values(len(tokens)) {
			req.Reports = append(req.Reports, &v1.ReportProgressRequest_Report{LeaseToken: tokens[i], Checkpoint: v, Progress: &v1.Progress{}})
		}
		resp, err := call(r, r.node().ReportProgress, req)
		if err != nil {
			return err
		}
		for i, result := range resp.GetResults() {
			items[i] = result.GetError()
		}
		then = func(i int, t *task) error {
			if saved := req.Reports[i].GetCheckpoint().GetPayload(); saved != nil {
				t.checkpoint = saved
			}
			return nil
		}
	case "release":
		resp, err := call(r, r.node().ReleaseTasks, &v1.ReleaseTasksRequest{Queue: r.name, LeaseTokens: tokens})
		if err != nil {
			return err
		}
		for i, result := range resp.GetResults() {
			items[i] = result.GetError()
		}
		then = func(_ int, t *task) error { t.backTo(now, t.attempt-1); return nil }
	case "extend":
		req := &v1.ExtendLeasesRequest{Queue: r.name}
		for _, token := range tokens {
			req.Extensions = append(req.Extensions, &v1.ExtendLeasesRequest_Extension{LeaseToken: token, LeaseTime: pick(r.r, nil, r.millis(1000, 30_000))})
		}
		resp, err := call(r, r.node().ExtendLeases, req)
		if err != nil {
			return err
		}
		for i, result := range resp.GetResults() {
			items[i] = result.GetError()
		}
		then = func(i int, t *task) error {
			if d := req.Extensions[i].GetLeaseTime().AsDuration(); d > 0 {
				t.lease = d
			}
			least, most := t.lease, t.lease
			if t.timeout > 0 {
				// A new owner may have postponed the timeout, and an extension does not undo that.
				if least = min(least, t.timesOut.Sub(now)); !t.late {
					most = least
				}
			} else {
				t.late = r.q.unloads
			}
			d := resp.GetResults()[i].GetLeaseDeadline().AsTime().Sub(now)
			if d < least-time.Millisecond || d > most+grace {
				return fmt.Errorf("the lease of task %s ends in %v, expected %v to %v", t.spec.GetId(), d, least, most)
			}
			t.leaseFrom(now.Add(max(d-t.lease, 0)))
			return nil
		}
	case "fail":
		return r.fail(tokens, func(i int) *task { return all[i].task })
	}
	return r.ended(kind, items, func(i int) (*task, bool) { return all[i].task, string(all[i].token) == string(all[i].task.token) }, then)
}

func (r *run) ended(kind string, items []*v1.ItemError, of func(int) (t *task, current bool), then func(int, *task) error) error {
	refused := map[int]bool{}
	for i := range items {
		t, current := of(i)
		if t.state != leased || !current {
			refused[i] = true
		}
	}
	for i, e := range items {
		t, _ := of(i)
		if refused[i] {
			continue
		}
		if e != nil {
			return fmt.Errorf("the lease of task %s has %v left and is refused: %v", t.spec.GetId(), time.Until(t.until), e)
		}
		t.met[kind] = true
		if err := then(i, t); err != nil {
			return err
		}
	}
	for i := range refused {
		t, _ := of(i)
		t.met["old token"] = true
		// A task that this very call has released may be dead before the old lease is looked up.
		died := r.q.spent(t, time.Now()) && items[i].GetReason() == reason.TaskDead
		if want := t.refusal(); items[i].GetReason() != want && !died {
			return fmt.Errorf("an old lease of task %s, which is %v, is answered with %v, expected %s", t.spec.GetId(), t.shown(time.Now()), items[i], want)
		}
	}
	return nil
}

func (r *run) fail(tokens [][]byte, of func(int) *task) error {
	req := &v1.FailTasksRequest{Queue: r.name}
	for i, token := range tokens {
		f := &v1.FailTasksRequest_Failure{LeaseToken: token, Error: fmt.Sprint("error ", r.r.Uint32()), NotRetryable: r.r.IntN(3) == 0}
		switch r.r.IntN(4) {
		case 0:
			f.RetryDelay = durationpb.New(0)
		case 1:
			f.RetryDelay = r.millis(200, 500, 500_000)
		case 2:
			f.RetryDelay = &durationpb.Duration{Seconds: pick[int64](r.r, -5, math.MaxInt32)}
		}
		_ = i
		req.Failures = append(req.Failures, f)
	}
	now := time.Now()
	resp, err := call(r, r.node().FailTasks, proto.CloneOf(req))
	if err != nil {
		return err
	}
	items := make([]*v1.ItemError, len(tokens))
	for i, result := range resp.GetResults() {
		items[i] = result.GetError()
	}
	return r.ended("fail", items, func(i int) (*task, bool) { return of(i), string(tokens[i]) == string(of(i).token) }, func(i int, t *task) error {
		f, got := req.Failures[i], resp.GetResults()[i]
		t.lastError = f.GetError()
		if f.GetNotRetryable() || t.attempt >= r.q.maxAttempts(t) {
			t.state, t.deadAt = dead, now
			t.met["dead"] = true
			return expectState(got.GetState(), v1.TaskState_TASK_STATE_DEAD)
		}
		t.backTo(got.GetRetryAt().AsTime(), t.attempt)
		least, most := r.q.backoff(t)
		if d := f.GetRetryDelay(); d != nil {
			most = min(max(d.AsDuration(), 0), 365*24*time.Hour)
			least = most
		}
		if d := t.due.Sub(now); d < least-time.Millisecond || d > most+grace {
			return fmt.Errorf("task %s is retried after %v, expected %v to %v", t.spec.GetId(), d, least, most)
		}
		return expectState(got.GetState(), v1.TaskState_TASK_STATE_RETRYING)
	})
}

func expectState(got, want v1.TaskState) error {
	if got != want {
		return fmt.Errorf("the state is %v, expected %v", got, want)
	}
	return nil
}

// ownershipDelay is for how long a former owner goes on serving its waiting polls: the default of Options.OwnershipDelay.
const ownershipDelay = 500 * time.Millisecond

func (r *run) disturb(kind string) error {
	if kind == "move" {
		r.c.move(r.r.IntN(2) == 0)
		r.q.oldOwnersUntil = time.Now().Add(ownershipDelay)
	} else if err := r.c.restart(r.r.IntN(len(r.c.nodes)), r.r.IntN(2) == 0); err != nil {
		return err
	}
	r.note("%s", kind)
	r.q.meet(kind)
	r.late()
	return nil
}

// late notes that partitions may have left memory, so that leases may end later.
func (r *run) late() {
	for _, t := range r.q.in(leased) {
		t.late = true
	}
}
