package model

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func (r *run) create() error {
	name, c := r.setting()
	_, err := call(r, r.node().CreateQueue, &v1.CreateQueueRequest{Queue: r.name, Config: c})
	if r.q.exists {
		return expect(err, reason.QueueAlreadyExists)
	}
	r.q.exists, r.q.config = true, proto.CloneOf(c)
	r.q.meet(name)
	return err
}

func (r *run) one(kind string) error {
	if len(r.q.tasks) == 0 {
		return nil
	}
	t := pick(r.r, r.q.tasks...)
	if !t.remembered() {
		return nil
	}
	want := t.shown(time.Now())
	t.met[kind] = true
	if kind == "get" {
		resp, err := call(r, r.node().GetTask, &v1.GetTaskRequest{Queue: r.name, Id: t.spec.GetId()})
		if err != nil {
			return err
		}
		if t.state <= dead && resp.GetTask().GetAttempt() != t.attempt {
			return fmt.Errorf("task %s shows attempt %d, expected %d", t.spec.GetId(), resp.GetTask().GetAttempt(), t.attempt)
		}
		return expectState(resp.GetTask().GetState(), want)
	}
	resp, err := call(r, r.node().CancelTask, &v1.CancelTaskRequest{Queue: r.name, Id: t.spec.GetId()})
	if t.state > dead {
		return expect(err, t.refusal())
	}
	t.state = cancelled
	if err != nil {
		return err
	}
	return expectState(resp.GetState(), want)
}

func (r *run) pause(on bool) error {
	var err error
	if on {
		_, err = call(r, r.node().PauseQueue, &v1.PauseQueueRequest{Queue: r.name})
		r.q.meet("pause")
	} else {
		_, err = call(r, r.node().ResumeQueue, &v1.ResumeQueueRequest{Queue: r.name})
	}
	r.q.paused = on
	return err
}

func (r *run) purge() error {
	includeDead := r.r.IntN(2) == 0
	resp, err := call(r, r.node().PurgeQueue, &v1.PurgeQueueRequest{Queue: r.name, IncludeDead: includeDead})
	gone := r.q.in(waiting)
	if includeDead {
		gone = r.q.in(waiting, dead)
	}
	for _, t := range gone {
		t.state = cancelled
		t.met["purge"] = true
	}
	if err == nil && resp.GetPurged() != int64(len(gone)) {
		err = fmt.Errorf("%d tasks purged, expected %d", resp.GetPurged(), len(gone))
	}
	return err
}

// list compares ListTasks with the model. It makes no random choices.
func (r *run) list() error {
	want := map[string]*task{}
	for _, t := range r.q.in(waiting, leased, dead) {
		want[t.spec.GetId()] = t
	}
	for req := (&v1.ListTasksRequest{Queue: r.name, PageSize: 5, Reverse: len(want)%2 == 0}); ; {
		resp, err := call(r, r.node().ListTasks, proto.CloneOf(req))
		if err != nil {
			return err
		}
		for _, g := range resp.GetTasks() {
			t := want[g.GetId()]
			if t == nil {
				return fmt.Errorf("task %s is listed twice, or after its end, as %v", g.GetId(), g.GetState())
			}
			if err := expectState(g.GetState(), t.shown(time.Now())); err != nil {
				return fmt.Errorf("listed task %s: %w", g.GetId(), err)
			}
			delete(want, g.GetId())
		}
		if req.PageToken = resp.GetNextPageToken(); req.PageToken == "" {
			break
		}
	}
	if len(want) > 0 {
		return fmt.Errorf("%d tasks are not listed", len(want))
	}
	return nil
}

func (r *run) dead() error {
	// This comes first, because ListDeadTasks loads the partitions.
	if err := r.list(); err != nil {
		return err
	}
	want := map[string]*task{}
	for _, t := range r.q.in(dead) {
		want[t.spec.GetId()] = t
	}
	size := pick[int32](r.r, 1, 2, 100)
	for token := ""; ; {
		resp, err := call(r, r.node().ListDeadTasks, &v1.ListDeadTasksRequest{Queue: r.name, PageSize: size, PageToken: token})
		if err != nil {
			return err
		}
		for _, g := range resp.GetTasks() {
			t := want[g.GetId()]
			if t == nil {
				return fmt.Errorf("task %s is listed as dead", g.GetId())
			}
			if t.lastError != "" && t.lastError != g.GetLastError() {
				return fmt.Errorf("dead task %s has the error %q, expected %q", g.GetId(), g.GetLastError(), t.lastError)
			}
			t.met["dead list"] = true
			delete(want, g.GetId())
		}
		if token = resp.GetNextPageToken(); token == "" {
			break
		}
	}
	if len(want) > 0 {
		return fmt.Errorf("%d dead tasks are not listed", len(want))
	}
	return nil
}

func (r *run) redrive() error {
	all := r.q.in(dead)
	req := &v1.RedriveDeadTasksRequest{Queue: r.name}
	again := all
	want := ""
	switch r.r.IntN(4) {
	case 0, 1:
		req.All = true
	case 2:
		req.All, req.Limit = true, 2
		slices.SortStableFunc(again, func(a, b *task) int { return a.deadAt.Compare(b.deadAt) })
		again = again[:min(len(again), 2)]
	case 3:
		again = nil
		for _, t := range some(r.r, r.q.tasks, 1+r.r.IntN(3)) {
			if time.Since(t.added) > 9*time.Minute && t.state > dead {
				continue
			}
			req.Ids = append(req.Ids, t.spec.GetId())
			if again = append(again, t); t.state != dead {
				want = reason.TaskNotFound
			}
		}
		if len(req.Ids) == 0 {
			want = reason.InvalidRequest
		}
	}
	now := time.Now()
	resp, err := call(r, r.node().RedriveDeadTasks, req)
	if err := expect(err, want); err != nil || want != "" {
		return err
	}
	if resp.GetRedriven() != int64(len(again)) {
		return fmt.Errorf("%d tasks redriven, expected %d", resp.GetRedriven(), len(again))
	}
	if req.GetLimit() > 0 && len(all) > len(again) {
		// Times of death are close to each other for tasks that died together.
		for i, t := range again {
			got, err := r.state(t)
			if err != nil {
				return err
			}
			if got == v1.TaskState_TASK_STATE_DEAD {
				for _, other := range all[len(again):] {
					if now, _ := r.state(other); now != v1.TaskState_TASK_STATE_DEAD && other.deadAt.Sub(t.deadAt) < 2*grace && !slices.Contains(again, other) {
						again[i] = other
						break
					}
				}
				if again[i] == t {
					return fmt.Errorf("task %s is still dead, and others are redriven that died later", t.spec.GetId())
				}
			}
		}
	}
	for _, t := range again {
		t.backTo(now, 0)
		t.lastError = ""
		t.met["redrive"] = true
	}
	return nil
}

func (r *run) set(kind string) error {
	name, c := "partitions", &v1.QueueConfig{Partitions: pick[int32](r.r, 1, 1, 3, 8)}
	switch kind {
	case "set":
		name, c = r.setting()
	case "scaling":
		name, c = kind, &v1.QueueConfig{Scaling: &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 2, BacklogCap: 64}}
	}
	resp, err := call(r, r.node().UpdateQueue, &v1.UpdateQueueRequest{Queue: r.name, Config: c, UpdateMask: mask(name)})
	if err != nil {
		return err
	}
	if name == "partitions" && c.GetPartitions() < r.q.config.GetPartitions() {
		name = "fewer partitions"
	}
	r.q.meet(name)
	switch name {
	case "max_attempts":
		r.q.config.MaxAttempts = c.GetMaxAttempts()
	case "lease_time":
		r.q.config.LeaseTime = c.GetLeaseTime()
	case "time_to_live":
		r.q.config.TimeToLive = c.GetTimeToLive()
	case "rate_limit":
		r.q.config.RateLimit, r.q.granted = c.RateLimit, nil
	case "timeout":
		r.q.config.Timeout = c.GetTimeout()
	case "retry":
		r.q.config.Retry = c.GetRetry()
	case "scaling":
		r.q.config.Scaling = c.GetScaling()
		r.q.most = max(r.q.most, c.GetScaling().GetFixedPartitions())
	default:
		r.q.config.Partitions = c.GetPartitions()
		r.q.most = max(r.q.most, c.GetPartitions())
	}
	if got := resp.GetQueue().GetConfig(); !proto.Equal(got, r.q.config) {
		return fmt.Errorf("the settings are %v, expected %v", got, r.q.config)
	}
	return nil
}

func (r *run) delete(force bool) error {
	_, err := call(r, r.node().DeleteQueue, &v1.DeleteQueueRequest{Queue: r.name, Force: force})
	if !force && len(r.q.in(waiting, leased, dead)) > 0 {
		return expect(err, reason.QueueNotEmpty)
	}
	r.q.meet("delete")
	r.met = append(r.met, features(r.q)...)
	r.q = newQueue(r.q.unloads)
	return err
}

func (r *run) count() error {
	now := time.Now()
	want := &v1.QueueCounts{Leased: int64(len(r.q.in(leased))), Dead: int64(len(r.q.in(dead))), Ready: int64(len(r.q.ready(now)))}
	for _, t := range r.q.in(waiting) {
		if t.attempt > 0 && t.due.After(now) {
			want.Retrying++
		}
	}
	want.Delayed = int64(len(r.q.in(waiting))) - want.Ready - want.Retrying
	resp, err := call(r, r.node().DescribeQueue, &v1.DescribeQueueRequest{Queue: r.name})
	if err != nil {
		return err
	}
	if !proto.Equal(resp.GetCounts(), want) {
		return fmt.Errorf("the counts are %v, expected %v", resp.GetCounts(), want)
	}
	return nil
}

// finish works off everything: what was acknowledged must be there, and the queue must be empty afterwards.
func (r *run) finish() error {
	if !r.q.exists {
		return nil
	}
	if err := r.count(); err != nil {
		return err
	}
	if err := r.pause(false); err != nil {
		return err
	}
	if _, err := call(r, r.node().UpdateQueue, &v1.UpdateQueueRequest{Queue: r.name, UpdateMask: mask("rate_limit")}); err != nil {
		return err
	}
	r.q.config.RateLimit, r.q.granted = nil, nil
	now := time.Now()
	if _, err := call(r, r.node().RedriveDeadTasks, &v1.RedriveDeadTasksRequest{Queue: r.name, All: true}); err != nil {
		return err
	}
	for _, t := range r.q.in(dead) {
		t.backTo(now, 0)
		t.lastError = ""
	}
	for _, t := range r.q.in(waiting) {
		if time.Until(t.due) < 2*time.Minute {
			continue
		}
		if _, err := call(r, r.node().CancelTask, &v1.CancelTaskRequest{Queue: r.name, Id: t.spec.GetId()}); err != nil {
			return err
		}
		t.state = cancelled
	}
	for range 10 * (len(r.q.tasks) + 1) {
		if err := r.settle(); err != nil {
			return err
		}
		open := r.q.in(waiting, leased)
		if len(open) == 0 {
			if err := r.count(); err != nil {
				return err
			}
			return r.delete(false)
		}
		if len(r.q.ready(time.Now())) == 0 {
			next := slices.MinFunc(r.q.changes(), time.Time.Compare)
			if err := r.pass(time.Until(next) + grace); err != nil {
				return err
			}
			continue
		}
		resp, err := call(r, r.node().PollTasks, &v1.PollTasksRequest{Queue: r.name, MaxTasks: 100, Wait: durationpb.New(0), LeaseTime: durationpb.New(time.Minute)})
		if err != nil {
			return err
		}
		if len(resp.GetTasks()) == 0 {
			return fmt.Errorf("a poll finds nothing, though task %s is ready", r.q.ready(time.Now())[0].spec.GetId())
		}
		if err := r.q.take(resp.GetTasks(), time.Minute, time.Now()); err != nil {
			return err
		}
		req := &v1.CompleteTasksRequest{Queue: r.name}
		for _, t := range resp.GetTasks() {
			req.LeaseTokens = append(req.LeaseTokens, t.GetLeaseToken())
			r.q.find(t.GetId()).state = completed
		}
		done, err := call(r, r.node().CompleteTasks, req)
		if err != nil {
			return err
		}
		for _, result := range done.GetResults() {
			if result.GetError() != nil {
				return fmt.Errorf("a fresh lease is refused: %v", result.GetError())
			}
		}
	}
	return fmt.Errorf("%d tasks are left", len(r.q.in(waiting, leased)))
}
