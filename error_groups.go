package switchyard

import (
	"context"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// ErrorStatus says whether an error group needs attention.
type ErrorStatus string

// The statuses of an error group.
const (
	// ErrorFailing means that failures keep coming.
	ErrorFailing ErrorStatus = "failing"
	// ErrorQuiet means that no failure has come for ten times the usual gap
	// between them: for a minute to a day, and for at least an hour while some
	// tasks of the group have attempts left.
	ErrorQuiet ErrorStatus = "quiet"
	// ErrorResolved means that no task has failed like this since
	// ResolveErrorGroup was called.
	ErrorResolved ErrorStatus = "resolved"
	// ErrorIgnored means that IgnoreErrorGroup was called.
	ErrorIgnored ErrorStatus = "ignored"
)

var errorStatuses = map[v1.ErrorStatus]ErrorStatus{
	v1.ErrorStatus_ERROR_STATUS_FAILING: ErrorFailing, v1.ErrorStatus_ERROR_STATUS_QUIET: ErrorQuiet,
	v1.ErrorStatus_ERROR_STATUS_RESOLVED: ErrorResolved, v1.ErrorStatus_ERROR_STATUS_IGNORED: ErrorIgnored,
}

// ErrorGroup describes the tasks of a queue whose last errors are the same,
// apart from numbers, IDs, addresses and quoted names.
type ErrorGroup struct {
	// ID is the same in all queues. TaskFilter.ErrorGroup selects the tasks.
	ID string
	// Pattern is the error with placeholders, such as <address>, for all values.
	// Text has them only for the values that differ between the tasks.
	Pattern, Text string
	// Retrying counts the tasks that will be tried again or are being tried now.
	Retrying, Dead int64
	// FirstAt and NewestAt are the earliest and the latest failure that is known
	// of these tasks.
	FirstAt, NewestAt time.Time
	// SampleID is the task that has failed last, and SampleError its whole error.
	SampleID, SampleError string
	// Varied has an element for each placeholder in Text.
	Varied []ErrorValues
	Kinds  ErrorValues
	Status ErrorStatus
	// MarkedAt is when the group was resolved or ignored, or zero.
	MarkedAt time.Time
	// CameBack says that a task has failed like this after the group was resolved.
	CameBack bool
}

// ErrorValues are the most frequent values at one place of an error.
type ErrorValues struct {
	// Type is "number", "id", "address", "path", "time", "name" or "kind".
	Type string
	// Top has up to 8 values, the most frequent first. If there were more, the
	// counts are lower bounds, and OtherTasks has the rest.
	Top        []ValueCount
	OtherTasks int64
}

// ValueCount is the number of tasks with a value.
type ValueCount struct {
	Value string
	Tasks int64
}

// ErrorGroupOptions narrow down ErrorGroups. The zero value is usable.
type ErrorGroupOptions struct {
	// Filter selects the tasks to count, for example the dead ones.
	Filter TaskFilter
	// IncludeHidden also returns the groups that are resolved or ignored.
	IncludeHidden bool
	// MaxGroups is at most 100. The default is 20.
	MaxGroups int
	// MaxTasks ends the count after about so many failed tasks. The default is
	// 100,000.
	MaxTasks int64
}

// ErrorReport is the result of ErrorGroups.
type ErrorReport struct {
	// Groups are ordered by status, and then by size.
	Groups []ErrorGroup
	// Tasks is the number of failed tasks that were counted. It includes
	// HiddenTasks, those of resolved and ignored groups that were left out, and
	// OtherTasks, those of groups beyond MaxGroups.
	Tasks, HiddenTasks, OtherTasks int64
	// StoppedEarly says that the count reached MaxTasks or ran short of time, so
	// all numbers are lower bounds.
	StoppedEarly bool
	// Unreadable counts failed tasks that are not among Tasks.
	Unreadable Unreadable
}

// ErrorGroups groups the retrying and dead tasks of a queue by their last
// errors. The server reads these tasks for each call, so it is meant for people
// and occasional checks; use metrics for alerts.
func (q Queues) ErrorGroups(ctx context.Context, queue string, opts ErrorGroupOptions) (*ErrorReport, error) {
	if err := q.c.requireForFilter(ctx, &opts.Filter); err != nil {
		return nil, err
	}
	request := &v1.ListErrorGroupsRequest{Namespace: q.c.opts.namespace, Queue: queue, Filter: opts.Filter.proto(),
		IncludeHidden: opts.IncludeHidden, MaxGroups: saturate(opts.MaxGroups), MaxTasks: opts.MaxTasks}
	var response *v1.ListErrorGroupsResponse
	err := q.c.rpc.Do(ctx, "list error groups", "of queue "+quote(queue), func(ctx context.Context, _ bool) (err error) {
		response, err = q.c.rpc.Queues.ListErrorGroups(ctx, request)
		return err
	})
	if err != nil {
		return nil, err
	}
	report := &ErrorReport{Tasks: response.GetTasks(), HiddenTasks: response.GetHiddenTasks(), OtherTasks: response.GetOtherTasks(),
		StoppedEarly: response.GetStoppedEarly(), Unreadable: unreadableOf(request.Filter, response.UnreadablePayloads)}
	for _, g := range response.GetGroups() {
		group := ErrorGroup{
			ID: g.GetId(), Pattern: g.GetPattern(), Text: g.GetText(), Retrying: g.GetRetrying(), Dead: g.GetDead(),
			FirstAt: timeOf(g.GetFirstAt()), NewestAt: timeOf(g.GetNewestAt()), SampleID: g.GetSample().GetTaskId(), SampleError: g.GetSample().GetError(),
			Kinds: errorValuesOf(g.GetKinds()), Status: errorStatuses[g.GetStatus()], MarkedAt: timeOf(g.GetMarkedAt()), CameBack: g.GetCameBack(),
		}
		for _, v := range g.GetVaried() {
			group.Varied = append(group.Varied, errorValuesOf(v))
		}
		report.Groups = append(report.Groups, group)
	}
	return report, nil
}

func errorValuesOf(p *v1.ErrorGroup_Values) ErrorValues {
	v := ErrorValues{Type: p.GetType(), OtherTasks: p.GetOtherTasks()}
	for _, n := range p.GetTop() {
		v.Top = append(v.Top, ValueCount{n.GetValue(), n.GetTasks()})
	}
	return v
}

// ResolveErrorGroup hides a group of a queue until a task fails like this again.
// It changes no task. A queue remembers 100 resolved and ignored groups.
func (q Queues) ResolveErrorGroup(ctx context.Context, queue, id string) error {
	return q.updateErrorGroup(ctx, "resolve error group", queue, id, v1.UpdateErrorGroupRequest_ACTION_RESOLVE)
}

// IgnoreErrorGroup hides a group of a queue until it is reopened. Its tasks are
// retried as before.
func (q Queues) IgnoreErrorGroup(ctx context.Context, queue, id string) error {
	return q.updateErrorGroup(ctx, "ignore error group", queue, id, v1.UpdateErrorGroupRequest_ACTION_IGNORE)
}

// ReopenErrorGroup undoes ResolveErrorGroup and IgnoreErrorGroup.
func (q Queues) ReopenErrorGroup(ctx context.Context, queue, id string) error {
	return q.updateErrorGroup(ctx, "reopen error group", queue, id, v1.UpdateErrorGroupRequest_ACTION_REOPEN)
}

func (q Queues) updateErrorGroup(ctx context.Context, op, queue, id string, action v1.UpdateErrorGroupRequest_Action) error {
	request := &v1.UpdateErrorGroupRequest{Namespace: q.c.opts.namespace, Queue: queue, Id: id, Action: action}
	return q.c.rpc.Do(ctx, op, quote(id)+" of queue "+quote(queue), func(ctx context.Context, _ bool) error {
		_, err := q.c.rpc.Queues.UpdateErrorGroup(ctx, request)
		return err
	})
}
