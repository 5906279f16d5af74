package model

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// The model: what the docs promise, and nothing of how it is done.

// state is that of a task. A waiting one is delayed, ready or retrying, depending on the time.
type state uint8

const (
	waiting state = iota
	leased
	dead
	completed
	cancelled
	expired
)

type task struct {
	spec               *v1.TaskSpec
	state              state
	added              time.Time
	due                time.Time // of a waiting task
	dueBy              time.Time // if set, the task is due at an unknown time from due to this one
	expires            time.Time // zero: never
	started            bool
	attempt            int32
	token              []byte // of the last lease
	old                [][]byte
	lease, timeout     time.Duration
	until              time.Time // when the lease ends
	timesOut           time.Time // when the attempt reaches its timeout; zero: never
	late               bool      // it may end later, because the partition has changed its owner
	lastError          string    // "" if unknown
	deadAt             time.Time // zero if unknown
	ended              time.Time // zero until it has
	result, checkpoint []byte
	met                map[string]bool
}

type queue struct {
	exists, paused bool
	unloads        bool // partitions may leave memory at any time, and leases end later then
	// Until oldOwnersUntil, a lease can come from a former owner, and then passes to the new one.
	oldOwnersUntil time.Time
	config         *v1.QueueConfig
	most           int32 // partitions that it ever had
	tasks          []*task
	granted        []time.Time // since the rate limit was set
}

func newQueue(unloads bool) *queue {
	return &queue{config: &v1.QueueConfig{}, most: 1, unloads: unloads}
}

func (q *queue) find(id string) *task {
	for _, t := range q.tasks {
		if t.spec.GetId() == id {
			return t
		}
	}
	return nil
}

// remembered reports whether the server certainly knows what has become of a task.
func (t *task) remembered() bool {
	return t.ended.IsZero() || time.Since(t.ended) < 9*time.Minute || t.hasResult()
}

// hasResult reports whether a result is certainly kept.
func (t *task) hasResult() bool { return t.result != nil && time.Since(t.ended) < 59*time.Minute }

// young returns the tasks whose ids are certainly remembered.
func (q *queue) young() (out []*task) {
	for _, t := range q.tasks {
		if time.Since(t.added) < 9*time.Minute {
			out = append(out, t)
		}
	}
	return out
}

func (q *queue) in(s ...state) (out []*task) {
	for _, t := range q.tasks {
		if slices.Contains(s, t.state) {
			out = append(out, t)
		}
	}
	return out
}

// open reports whether a ready task is handed out at once.
func (q *queue) open() bool { return q.exists && !q.paused && q.config.RateLimit == nil }

func (q *queue) ready(at time.Time) (out []*task) {
	for _, t := range q.in(waiting) {
		if !t.due.After(at) {
			out = append(out, t)
		}
	}
	return out
}

// meet records a feature in the lives of the tasks that are there.
func (q *queue) meet(feature string) {
	for _, t := range q.in(waiting, leased, dead) {
		t.met[feature] = true
	}
}

func (q *queue) maxAttempts(t *task) int32 {
	for _, n := range []int32{t.spec.GetMaxAttempts(), q.config.GetMaxAttempts()} {
		if n > 0 {
			return n
		}
	}
	return 25
}

// spent reports whether a task is due, but has no attempt left because the limit was lowered.
func (q *queue) spent(t *task, now time.Time) bool {
	return t.state == waiting && !now.Before(t.due) && t.attempt >= q.maxAttempts(t)
}

// advance does what time alone does.
func (q *queue) advance(now time.Time) {
	for _, t := range q.tasks {
		if t.state == leased && !t.late && !now.Before(t.until) {
			q.runOut(t, t.until)
		}
		switch {
		case t.state != waiting:
		case !t.started && !t.expires.IsZero() && !now.Before(t.expires):
			t.state = expired
			t.met["expired"] = true
		case q.spent(t, now):
			t.state, t.deadAt = dead, time.Time{}
			t.met["attempts lowered"] = true
		}
		if t.state > dead && t.ended.IsZero() {
			t.ended = now
		}
	}
}

// runOut ends a lease whose worker did not answer.
func (q *queue) runOut(t *task, at time.Time) {
	t.state, t.due, t.lastError = waiting, at, ""
	least, most := q.backoff(t)
	switch {
	case t.late && !t.timesOut.IsZero(): // A new owner postpones both ends, so either may have come first.
		t.due, t.dueBy = t.until, at.Add(most)
	case !t.timesOut.IsZero() && !t.until.Before(t.timesOut):
		t.due, t.dueBy = at.Add(least), at.Add(most)
		t.lastError = fmt.Sprintf("Timeout: the attempt did not end within its timeout of %v", t.timeout)
		t.met["timed out"] = true
	default:
		t.met["lease ran out"] = true
	}
	if t.late = false; t.attempt >= q.maxAttempts(t) {
		t.state, t.deadAt, t.dueBy = dead, at, time.Time{}
	}
}

// backoff returns the bounds of the pause after a task's attempt has failed.
func (q *queue) backoff(t *task) (least, most time.Duration) {
	first, jitter := time.Second, 0.25
	if p := cmp.Or(t.spec.GetRetry(), q.config.GetRetry()); p != nil {
		first, jitter = p.GetInitialBackoff().AsDuration(), 0
	}
	most = first << (t.attempt - 1)
	return time.Duration(float64(most) * (1 - jitter)), most
}

// leaseFrom sets the end of a lease that is granted or extended. A timeout cuts it short, but leaves the worker a second to report.
func (t *task) leaseFrom(start time.Time) {
	t.until = start.Add(t.lease)
	if last := t.timesOut.Add(time.Second); !t.timesOut.IsZero() && last.Before(t.until) {
		t.until = last
	}
}

// changes returns the times at which time alone changes something.
func (q *queue) changes() (out []time.Time) {
	for _, t := range q.tasks {
		switch t.state {
		case leased:
			out = append(out, t.until)
		case waiting:
			out = append(out, t.due)
			if !t.started && !t.expires.IsZero() {
				out = append(out, t.expires)
			}
		}
	}
	return out
}

// shown is the state as users see it.
func (t *task) shown(now time.Time) v1.TaskState {
	switch t.state {
	case leased:
		return v1.TaskState_TASK_STATE_LEASED
	case dead:
		return v1.TaskState_TASK_STATE_DEAD
	case completed:
		return v1.TaskState_TASK_STATE_COMPLETED
	case cancelled:
		return v1.TaskState_TASK_STATE_CANCELLED
	case expired:
		return v1.TaskState_TASK_STATE_EXPIRED
	}
	switch {
	case !t.due.After(now):
		return v1.TaskState_TASK_STATE_READY
	case t.attempt > 0:
		return v1.TaskState_TASK_STATE_RETRYING
	}
	return v1.TaskState_TASK_STATE_DELAYED
}

// refusal is why an old lease of a task does not count.
func (t *task) refusal() string {
	switch t.state {
	case dead:
		return reason.TaskDead
	case completed:
		return reason.TaskAlreadyCompleted
	case cancelled:
		return reason.TaskCancelled
	case expired:
		return reason.TaskExpired
	}
	return reason.LeaseLost
}

// backTo makes a task wait again.
func (t *task) backTo(due time.Time, attempt int32) {
	t.state, t.due, t.attempt = waiting, due, attempt
}

// take judges what a poll got and takes it over.
func (q *queue) take(got []*v1.LeasedTask, lease time.Duration, at time.Time) error {
	if len(got) > 0 && q.paused {
		return fmt.Errorf("a paused queue hands out tasks")
	}
	least := int32(5)
	for _, g := range got {
		t := q.find(g.GetId())
		if t == nil {
			return fmt.Errorf("task %s, which was never added to this queue, is handed out", g.GetId())
		}
		if t.state == leased && t.late && !at.Before(t.until) {
			q.runOut(t, at)
		}
		priority := priorityOf(t)
		least = min(least, priority)
		switch {
		case t.state != waiting || t.due.After(at):
			return fmt.Errorf("task %s is handed out while it is %v, due %v", g.GetId(), t.shown(at), t.due)
		case g.GetAttempt() != t.attempt+1 || g.GetAttempt() > q.maxAttempts(t):
			return fmt.Errorf("task %s is handed out for attempt %d, after %d of %d", g.GetId(), g.GetAttempt(), t.attempt, q.maxAttempts(t))
		case g.GetPriority() != priority || string(g.GetPayload()) != string(t.spec.GetPayload()) || g.GetMaxAttempts() != q.maxAttempts(t):
			return fmt.Errorf("task %s is handed out changed: %v", g.GetId(), g)
		case string(g.GetCheckpoint().GetPayload()) != string(t.checkpoint):
			return fmt.Errorf("task %s has the checkpoint %v, expected %q", g.GetId(), g.GetCheckpoint(), t.checkpoint)
		case t.lastError != "" && g.GetLastError() != t.lastError:
			return fmt.Errorf("task %s has the last error %q, expected %q", g.GetId(), g.GetLastError(), t.lastError)
		}
		if t.lease = lease; lease == 0 {
			t.lease = 30 * time.Second
			for _, d := range []time.Duration{q.config.GetLeaseTime().AsDuration(), t.spec.GetLeaseTime().AsDuration()} {
				if d > 0 {
					t.lease = d
				}
			}
		}
		t.timeout = cmp.Or(t.spec.GetTimeout(), q.config.GetTimeout()).AsDuration()
		if got := g.GetTimeout().AsDuration(); got != t.timeout {
			return fmt.Errorf("task %s has the timeout %v, expected %v", g.GetId(), got, t.timeout)
		}
		told, deadline := min(t.lease, cmp.Or(t.timeout, t.lease)), g.GetLeaseDeadline().AsTime()
		if d := deadline.Sub(at); d > told || d < told-grace {
			return fmt.Errorf("task %s is leased for %v, expected %v", g.GetId(), d, told)
		}
		start := deadline.Add(-told)
		if t.timesOut, t.dueBy = (time.Time{}), (time.Time{}); t.timeout > 0 {
			t.timesOut = start.Add(t.timeout)
			t.met["timeout"] = true
		}
		t.leaseFrom(start)
		if t.token != nil {
			t.old = append(t.old, t.token)
		}
		t.state, t.token, t.started, t.late, t.attempt = leased, g.GetLeaseToken(), true, q.unloads, t.attempt+1
		t.late = t.late || !start.After(q.oldOwnersUntil)
		t.met["leased"] = true
		q.granted = append(q.granted, at)
	}
	if limit := q.config.RateLimit; limit != nil {
		for i, from := range q.granted {
			// A second's worth may be handed out at once, and one task at least, over all partitions.
			if n := float64(len(q.granted) - i); n > *limit*at.Sub(from).Seconds()+max(*limit, 1)+0.01 || *limit == 0 {
				return fmt.Errorf("%v tasks within %v, though the limit is %v/s", n, at.Sub(from), *limit)
			}
		}
	}
	return nil
}

func priorityOf(t *task) int32 {
	if p := t.spec.GetPriority(); p != 0 {
		return p
	}
	return 3
}
