package console

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/runview"
	"github.com/switchyard-dev/switchyard/internal/console/show"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
)

const (
	// listedRelatives is how many tasks of each sort a page looks up, unless it is asked for all.
	listedRelatives = 10
	// causeDepth limits the tasks through which a failure is traced.
	causeDepth = 10
)

// relative is a summary of a task that a page links to.
type relative struct {
	*v1.TaskRef
	Status taskState
	// Doing is its progress, or what it waits for.
	Kind, Failure, Doing string
	// Unknown says why the other fields are empty.
	Unknown string
	// ofDependency says that it has died because a dependency failed.
	ofDependency bool
}

// describe fills in a relative. It returns the whole task, which must not be kept, or nil.
func (r *request) describe(ctx context.Context, rel *relative) *v1.Task {
	// A refused call would be in the audit log at each refresh.
	if !r.May("read", rel.GetQueue()) {
		rel.Unknown = "No access"
		return nil
	}
	resp, err := r.tasks.GetTask(ctx, &v1.GetTaskRequest{Namespace: r.Namespace, Queue: rel.GetQueue(), Id: rel.GetId(), Key: rel.GetKey()}, r.seldom(), passing{})
	if err != nil {
		rel.Unknown = "Unreachable"
		if reason.From(err).Code() == codes.NotFound {
			rel.Unknown = "No longer kept"
		}
		return nil
	}
	t := resp.GetTask()
	rel.Status = taskState(t.GetState())
	rel.Kind = cmp.Or(t.GetKind(), rel.Kind)
	rel.Doing = doing(t)
	rel.ofDependency = t.GetDeath().GetCause() == v1.DeathCause_DEATH_CAUSE_DEPENDENCY_FAILED
	if !rel.Status.Completed() {
		rel.Failure = cmp.Or(t.GetErrorHeadline(), rel.Failure)
	}
	return t
}

// lookUp fills in relatives, as far as that can be done soon.
func (r *request) lookUp(all []*relative) {
	ctx, cancel := context.WithTimeout(r.ctx, countTime)
	defer cancel()
	each(all, func(rel **relative) { r.describe(ctx, *rel) })
}

var holds = map[v1.HoldReason]string{
	v1.HoldReason_HOLD_REASON_KEY_CONCURRENCY: "waits for its key",
	v1.HoldReason_HOLD_REASON_GROUP:           "waits for its group",
	v1.HoldReason_HOLD_REASON_DEPENDENCY:      "waits for other tasks",
	v1.HoldReason_HOLD_REASON_RUN_AGAIN:       "waits for its unique value",
	v1.HoldReason_HOLD_REASON_SUSPENDED:       "waits at a step",
	v1.HoldReason_HOLD_REASON_FAILURE_HANDLER: "waits for its failure handler",
}

// doing says in a few words how far a task is, or what holds it.
func doing(t *v1.Task) string {
	p := t.GetProgress()
	if taskState(t.GetState()).Leased() && p != nil && p.Fraction != nil {
		return strings.TrimSpace(show.WholePercent(p.GetFraction()) + " " + p.GetText())
	}
	return cmp.Or(runview.Wait(t.GetRun().GetWaiting()), p.GetText(), holds[t.GetHeldBy()])
}

// addDoing tells the rows of a list what their tasks are doing. Progress and waits take a call each.
func (r *request) addDoing(rows []taskRow) {
	ctx, cancel := r.briefly()
	defer cancel()
	each(rows, func(row *taskRow) {
		rel := relative{TaskRef: &v1.TaskRef{Queue: row.GetQueue(), Id: row.GetId(), Key: row.GetKey()}}
		if row.Status().Leased() || suspended(row.Task) || row.GetHeldBy() == v1.HoldReason_HOLD_REASON_DEPENDENCY {
			r.describe(ctx, &rel)
		}
		row.Doing = rel.Doing
		if rel.Status != row.Status() {
			row.Doing = doing(row.Task)
		}
	})
}

// family has the tasks that are tied to one.
type family struct {
	Sorts []kin
	// Unshown counts those that the page has on request, and More says that the server has not listed all.
	Unshown int
	More    bool
}

// kin has the relatives of one sort.
type kin struct {
	Name  string
	Tasks []*relative
}

func (r *request) familyOf(t *v1.Task, relatives *v1.Relatives) family {
	f := family{More: relatives.GetMore()}
	var all []*relative
	add := func(name string, refs ...*v1.TaskRef) {
		if len(refs) == 0 {
			return
		}
		if len(refs) > listedRelatives && !r.Query.Has("relatives") {
			f.Unshown = f.Unshown + len(refs) - listedRelatives
			refs = refs[:listedRelatives]
		}
		k := kin{Name: name}
		for _, ref := range refs {
			ref.Queue = cmp.Or(ref.GetQueue(), t.GetQueue())
			k.Tasks = append(k.Tasks, &relative{TaskRef: ref})
		}
		f.Sorts = append(f.Sorts, k)
		all = append(all, k.Tasks...)
	}
	if t.GetCaller() != nil {
		add("Caller", t.GetCaller())
	}
	if t.GetFailureHandler() != nil {
		add("Failure handler", t.GetFailureHandler())
	}
	if t.GetFailedTask() != nil {
		add("Failed task", t.GetFailedTask())
	}
	add("Parent", relatives.GetParents()...)
	add("Member", relatives.GetMembers()...)
	add("Dependent", relatives.GetDependents()...)
	r.lookUp(all)
	for _, k := range f.Sorts {
		slices.SortStableFunc(k.Tasks, func(a, b *relative) int { return trueLast(a.Failure == "", b.Failure == "") })
	}
	return f
}

// trueLast orders false before true.
func trueLast(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// failureCause is the task at which a failure began, or the furthest that could be found.
type failureCause struct {
	*relative
	// Between counts the tasks that have passed the failure on. Root says that the search has come to its end.
	Between int
	Root    bool
}

// causeOf follows the death of a task through dependencies and children. It returns nil if the task has failed by itself.
func (r *request) causeOf(t *v1.Task, line *runview.Timeline) (cause *failureCause) {
	ctx, cancel := context.WithTimeout(r.ctx, countTime)
	defer cancel()
	for depth, next := 0, culprit(t, line); next != nil && depth < causeDepth; depth++ {
		cause = &failureCause{relative: next, Between: depth}
		if t = r.describe(ctx, next); t.GetDeadLetterQueue() != "" {
			next.TaskRef = &v1.TaskRef{Id: t.GetId(), Queue: t.GetDeadLetterQueue()}
			t = r.describe(ctx, next)
		}
		line, err := r.readTimeline(t, 1, nil)
		next = culprit(t, line)
		cause.Root = next == nil && t != nil && err == nil
	}
	return cause
}

// culprit returns the dependency or the child that a task has died of, or nil.
func culprit(t *v1.Task, line *runview.Timeline) *relative {
	if parent := t.GetDeath().GetDependency(); parent != nil {
		return &relative{TaskRef: parent}
	}
	if line == nil || t.GetDeath() == nil {
		return nil
	}
	// A task that does not catch the failure of a child dies with its type.
	s := line.Failed
	if s.GetTask() == nil || (s.GetError().GetType() != "" && s.GetError().GetType() != t.GetErrorParts().GetType()) {
		return nil
	}
	return &relative{TaskRef: s.GetTask(), Kind: s.GetDetails().GetKind(), Failure: errorgroup.Typed(s.GetError().GetType(), s.GetError().GetMessage())}
}

// markConsequences finds the errors of tasks that have died because a dependency failed. Those have had no attempt.
func (r *request) markConsequences(groups []*errorRow) {
	ctx, cancel := context.WithTimeout(r.ctx, countTime)
	defer cancel()
	each(groups, func(row **errorRow) {
		if g := *row; g.GetSample().GetAttempts() == 0 {
			sample := relative{TaskRef: &v1.TaskRef{Queue: g.Queue, Id: g.GetSample().GetTaskId()}}
			r.describe(ctx, &sample)
			g.Consequence = sample.ofDependency
		}
	})
}
