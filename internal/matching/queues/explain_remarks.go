package queues

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/diagnose/forecast"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/meter"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// addRemarks adds to a summary what is true of a queue whatever its cause is: that its workers may have died, that it is full, and
// that an operation feeds or drains it.
func (q *Queues) addRemarks(ctx context.Context, row *v1.StoredQueue, s *lag.State, e *v1.QueueExplanation) {
	if u := q.unheard(ctx, row, s); u.Tasks > 0 {
		e.Summary += "; " + forecast.UnheardText(u)
		e.NextStep = cmp.Or(e.GetNextStep(), newScene(row).UnheardCommand(u, "task list"))
	}
	if c := row.GetConfig(); c.GetMaxLength() > 0 {
		// Workers keep making room, which is taken again at once. So a queue is rarely seen at its very limit.
		if limit := c.GetMaxLength(); s.Ready+s.Held+s.Delayed >= limit-limit/50 {
			effect := "refuses new tasks"
			if c.GetDropOldest() {
				effect = "drops its oldest tasks"
			}
			e.Summary += fmt.Sprintf("; it is full at %d and %s", limit, effect)
		}
	}
	// The queue's own operations come first, and from the store: partitions forget them in a restart, or while they stand still.
	slices.Sort(s.Operators)
	others := slices.DeleteFunc(slices.Compact(s.Operators), func(queue string) bool { return queue == row.GetName() })
	for _, queue := range append([]string{row.GetName()}, others...) {
		if !access.Viewer(ctx).May(access.Read, row.GetNamespace(), queue) {
			continue
		}
		// An error only costs the remark.
		running, _ := q.readOperations(ctx, routing.Root(row.GetNamespace(), queue), true)
		// A move matters most, since it changes what may be done.
		if i := slices.IndexFunc(running, Moves); i > 0 {
			running[0], running[i] = running[i], running[0]
		}
		for _, op := range running {
			effect := effectOn(row.GetName(), queue, op.GetRequest())
			if effect == "" {
				continue
			}
			e.Summary += "; an operation " + effect
			if rate := op.GetRequest().GetRateLimit(); rate > 0 {
				e.Summary += fmt.Sprintf(" at %g/s", rate)
			}
			if row.GetPaused() && queue == row.GetName() && Moves(op) {
				e.NextStep = newScene(row).AwaitCommand(op.GetId())
			} else if e.GetNextStep() == "" || e.GetCause() == v1.QueueExplanation_CAUSE_NONE {
				e.NextStep = newScene(row).Command("operation get", []string{queue, op.GetId()})
			}
			return
		}
	}
}

// unheard returns the leases of which it is not known whether anybody works on them.
func (q *Queues) unheard(ctx context.Context, row *v1.StoredQueue, s *lag.State) meter.Unheard {
	// This spares most calls a second round to the partitions.
	if s.LongestRun <= meter.LeastSilence {
		return meter.Unheard{}
	}
	var mu sync.Mutex
	var sum meter.Unheard
	// An error only costs the remark.
	_ = q.each(ctx, CountsOf(row).GetRead(), func(ctx context.Context, n int32) error {
		req := &v1.SurveyPartitionRequest{Namespace: row.GetNamespace(), Queue: row.GetName(), Partition: n}
		return q.callRemaining(ctx, routing.Root(req.Namespace, req.Queue).Sibling(n), func(peer v1.MatchingServiceServer) error {
			survey, err := askSurvey(ctx, peer, req)
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				sum.Add(survey.Activity.Unheard)
			}
			return err
		})
	})
	return sum
}

// effectOn says how an operation of the queue source feeds or drains a queue. It returns "" if it does neither.
func effectOn(queue, source string, op *v1.UpdateTasksRequest) string {
	switch action := op.GetAction(); {
	case op.GetDryRun():
	case source != queue:
		if op.GetToQueue() == queue {
			return fmt.Sprintf("moves tasks here from queue %q", source)
		}
	case action == v1.TaskAction_TASK_ACTION_MOVE:
		return fmt.Sprintf("moves tasks to queue %q", op.GetToQueue())
	case action == v1.TaskAction_TASK_ACTION_REDRIVE:
		return "redrives tasks"
	case action == v1.TaskAction_TASK_ACTION_RUN_NOW:
		return "brings tasks forward"
	}
	return ""
}

// letterOf returns nil unless a task is a dead letter.
func letterOf(ctx context.Context, row *v1.StoredQueue, task *v1.Task, consumed bool) *forecast.Letter {
	origin := task.GetHeaders()[api.HeaderOriginQueue]
	if task.GetHeaders()[api.HeaderDeadLetter] != "true" || origin == row.GetName() {
		return nil
	}
	// The origin is a header, which not every reader may see.
	if !access.Viewer(ctx).May(access.Payloads, row.GetNamespace(), row.GetName()) {
		origin = ""
	}
	ofDependency := task.GetDeath().GetCause() == v1.Death_CAUSE_DEPENDENCY_FAILED
	return &forecast.Letter{Origin: origin, Key: task.GetKey(), Consumed: consumed, OfDependency: ofDependency}
}

// deathOf returns what matters for the redrive of a dead task. An error only costs a part of the advice.
func (q *Queues) deathOf(ctx context.Context, req *v1.ExplainTaskRequest) forecast.Death {
	ns := req.GetNamespace()
	got, _ := q.GetTask(ctx, &v1.GetTaskRequest{Namespace: ns, Queue: req.GetQueue(), Id: req.GetId(), Key: req.GetKey()})
	task := got.GetTask()
	d := forecast.Death{Key: task.GetKey(), Awaited: q.isAwaited(ctx, req)}
	id, queue := task.GetDeath().GetDependency().GetId(), task.GetDeath().GetDependency().GetQueue()
	if id == "" || !access.Viewer(ctx).May(access.Read, ns, queue) {
		return d
	}
	d.Parent = &forecast.Parent{Queue: queue, ID: id}
	got, err := q.GetTask(ctx, &v1.GetTaskRequest{Namespace: ns, Queue: queue, Id: id})
	switch got.GetTask().GetState() {
	case v1.TaskState_TASK_STATE_DEAD:
		d.ParentDead = true
	case v1.TaskState_TASK_STATE_CANCELLED, v1.TaskState_TASK_STATE_EXPIRED, v1.TaskState_TASK_STATE_MOVED:
		d.ParentGone = true
	default:
		d.ParentGone = reason.Of(err) == reason.TaskNotFound || reason.Of(err) == reason.QueueNotFound
	}
	return d
}

// isAwaited reports whether a task is known to have dependents.
func (q *Queues) isAwaited(ctx context.Context, req *v1.ExplainTaskRequest) (awaited bool) {
	id, _ := ParseUUID(req.GetId()) // If it is not valid, find looks nowhere.
	_ = q.find(ctx, req.GetNamespace(), req.GetQueue(), req.GetId(), req.GetKey(), func(_ v1.MatchingServiceServer, h *v1.PartitionHeader) (err error) {
		home := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: h.GetPartition()}
		awaited, err = viewPartition(ctx, q, home, func(v rows.View, uid uint64) (watched bool, _ error) {
			f, ok, err := rows.FindTask(v, uid, id)
			if err != nil || !ok || f.Gone {
				return false, err
			}
			err = rows.Each(v, uid, &rows.Watch{Seq: f.Seq}, &rows.Watch{Seq: f.Seq + 1}, func(*rows.Watch) bool { watched = true; return false })
			return watched, err
		})
		if err == nil && !awaited {
			return TaskNotFound(req.GetQueue(), req.GetId()) // This makes find try the next partition.
		}
		return err
	})
	return awaited
}

// suspects names the first few workers that hold tasks, those that have not polled for the longest time first.
func (q *Queues) suspects(ctx context.Context, row *v1.StoredQueue) string {
	const named = 3
	all, err := q.describePartitions(ctx, row, true)
	if err != nil {
		return "" // An error only costs the remark.
	}
	holders := slices.DeleteFunc(mergePollers(all), func(p *v1.Poller) bool { return p.GetLoad().GetHeld() == 0 })
	slices.SortStableFunc(holders, func(a, b *v1.Poller) int { return a.GetLastPollAt().AsTime().Compare(b.GetLastPollAt().AsTime()) })
	var names []string
	for _, p := range holders[:min(len(holders), named)] {
		name := fmt.Sprintf("%q", p.GetIdentity())
		if at := p.GetLastPollAt(); at.GetSeconds() > 0 {
			name += fmt.Sprintf(" (last poll %s ago)", max(time.Unix(0, q.now()).Sub(at.AsTime()), 0).Truncate(time.Second))
		}
		names = append(names, name)
	}
	if len(holders) > named {
		names = append(names, fmt.Sprintf("and %d more", len(holders)-named))
	}
	return strings.Join(names, ", ")
}

// Command returns a command line of the program for a namespace, quoted for a shell.
func Command(namespace, name string, args []string, flags ...string) string {
	return newScene(&v1.StoredQueue{Namespace: namespace}).Command(name, args, flags...)
}
