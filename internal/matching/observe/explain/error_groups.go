package explain

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// failureStep is the number of tasks in one step of a count. It keeps the steps of partitions short, so that all get a turn.
const failureStep = 500

// failedTask is what a tally remembers of a task.
type failedTask struct {
	partition routing.Partition
	task      rows.StoredTask
	worker    string
	attempts  int32 // for a dead letter, those in the queue where it died
	// ofDependency says that it has died because a dependency failed.
	ofDependency bool
}

type errorGroup = errorgroup.Group[failedTask]

// ListErrorGroups groups the failed tasks of a queue by their last errors.
func (x *Explainer) ListErrorGroups(ctx context.Context, req *v1.ListErrorGroupsRequest) (*v1.ListErrorGroupsResponse, error) {
	row, err := x.queues.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	ids, err := x.queues.TaskPartitions(ctx, row)
	if err != nil {
		return nil, err
	}
	letters, err := x.letterScans(ctx, ids, req.GetFilter())
	if err != nil {
		return nil, err
	}
	scans := append(failureScans(ids, req.GetFilter()), letters...)
	tally := errorgroup.Tally[failedTask]{Now: x.queues.Now()}
	// Who asks for a broad group by its ID gets it in one piece.
	tally.Broad = func(id string) bool { return req.GetBroad() || id == req.GetFilter().GetErrorGroup() }
	resp := &v1.ListErrorGroupsResponse{}
	unreadable := x.queues.NewUnreadableCount(req.GetFilter().GetPayloadContains() != "")
	resp.Tasks, resp.StoppedEarly, err = x.countFailures(ctx, &tally, &unreadable, scans, cmp.Or(req.GetMaxTasks(), api.DefaultGroupedTasks))
	if err != nil {
		return nil, err
	}
	resp.OtherTasks = tally.Ungrouped
	resp.UnreadablePayloads = unreadable.Proto()

	// The sort is stable, so the groups of one status stay in the order of their sizes.
	now, groups := x.queues.Now(), tally.Groups()
	status := func(g *errorGroup) errorgroup.Status {
		s, _ := g.Status(markOf(row, g), now)
		return s
	}
	// Deaths that other failures have caused follow those, however many they are.
	tier := func(g *errorGroup) int {
		switch {
		case status(g) >= errorgroup.Resolved:
			return 2
		case g.Newest.Task.ofDependency:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(groups, func(a, b *errorGroup) int { return cmp.Or(tier(a)-tier(b), cmp.Compare(status(a), status(b))) })
	for _, g := range groups {
		switch {
		case status(g) >= errorgroup.Resolved && !req.GetIncludeHidden():
			resp.HiddenGroups++
			resp.HiddenTasks += g.Tasks()
		case len(resp.Groups) >= int(cmp.Or(req.GetMaxGroups(), api.DefaultErrorGroups)):
			resp.OtherTasks += g.Tasks()
		default:
			first, err := x.firstFailure(ctx, g)
			if err != nil {
				return nil, err
			}
			resp.Groups = append(resp.Groups, errorGroupProto(g, first, markOf(row, g), now))
		}
	}
	return resp, nil
}

// failureScan is a search for failed tasks in one partition.
type failureScan struct {
	partition routing.Partition
	fanout.Scan
	letters bool // finds the dead letters that have not failed in this queue, which the other searches miss
}

// unreadableIn returns how many unreadable tasks of a page this search would have counted. The searches overlap, and the same
// rule keeps them apart as in deathsOf and failuresOf.
func (s *failureScan) unreadableIn(page *fanout.ScanPage) int64 {
	if s.letters {
		return page.Unreadable - page.UnreadableFailed
	}
	return page.UnreadableFailed
}

// failureScans returns the searches that find the failed tasks among those that match a filter. Dead tasks have their own,
// because a million of them from last week must not hide the tasks that are failing now.
func failureScans(ids []routing.Partition, filter *v1.TaskFilter) (scans []failureScan) {
	alive, dead := &v1.TaskFilter{}, &v1.TaskFilter{}
	proto.Merge(alive, filter)
	proto.Merge(dead, filter)
	only := func(states ...v1.TaskState) []v1.TaskState {
		return slices.DeleteFunc(states, func(s v1.TaskState) bool {
			return len(filter.GetStates()) > 0 && !slices.Contains(filter.GetStates(), s)
		})
	}
	// Between two attempts, a task passes through all of these states. Asking for an attempt skips the backlog.
	alive.States = only(v1.TaskState_TASK_STATE_RETRYING, v1.TaskState_TASK_STATE_READY, v1.TaskState_TASK_STATE_HELD, v1.TaskState_TASK_STATE_LEASED)
	alive.MinAttempts = max(alive.MinAttempts, 1)
	// A task can be dead without an attempt, because of a dependency.
	dead.States = only(v1.TaskState_TASK_STATE_DEAD)
	for _, id := range ids {
		for _, f := range []*v1.TaskFilter{alive, dead} {
			if len(f.States) > 0 {
				scans = append(scans, failureScan{partition: id, Scan: fanout.Scan{Filter: f, Reverse: true, Bytes: api.PageBytes}})
			}
		}
	}
	return scans
}

// letterScans returns the searches for dead letters. They read the backlog, so it skips partitions that never had one.
func (x *Explainer) letterScans(ctx context.Context, ids []routing.Partition, filter *v1.TaskFilter) (scans []failureScan, err error) {
	if mark := filter.GetHeaders()[api.HeaderDeadLetter]; mark != "" && mark != "true" {
		return nil, nil
	}
	f := &v1.TaskFilter{}
	proto.Merge(f, filter)
	proto.Merge(f, &v1.TaskFilter{Headers: map[string]string{api.HeaderDeadLetter: "true"}})
	for _, id := range ids {
		m, _, err := x.queues.StoredMeta(ctx, id)
		if err != nil {
			return nil, err
		}
		if m.FirstLetter != 0 {
			scans = append(scans, failureScan{partition: id, Scan: fanout.Scan{Filter: f, Reverse: true, Bytes: api.PageBytes}, letters: true})
		}
	}
	return scans, nil
}

// countFailures lets the searches take turns until all are done, or about limit tasks are counted, or time is short.
func (x *Explainer) countFailures(ctx context.Context, tally *errorgroup.Tally[failedTask], unreadable *fanout.UnreadableCount, scans []failureScan, limit int64) (counted int64, stopped bool, err error) {
	// Lower bounds are more useful than a timeout, and the histories of the groups still have to be read.
	left := time.Duration(math.MaxInt64)
	if deadline, ok := ctx.Deadline(); ok {
		left = time.Until(deadline) / 3 * 2
	}
	// With many partitions, each must have had a turn before the limit is reached.
	step := int(min(max(limit/int64(max(len(scans), 1)), 1), failureStep))
	for start := time.Now(); len(scans) > 0; scans = scans[1:] {
		if counted >= limit || time.Since(start) >= left {
			return counted, true, nil
		}
		s, began := scans[0], time.Now()
		s.Tasks = step
		page, err := x.queues.ScanPartition(ctx, s.partition, s.Scan)
		if err != nil {
			return 0, false, err
		}
		var failures []errorgroup.Failure[failedTask]
		if s.letters {
			failures = deathsOf(s.partition, page.Tasks)
		} else if failures, err = x.failuresOf(ctx, s.partition, page.Tasks); err != nil {
			return 0, false, err
		}
		for _, f := range failures {
			tally.Add(f)
		}
		counted += int64(len(failures))
		unreadable.Add(s.unreadableIn(&page), page.Counted)
		if s.From = page.Next; !page.Done {
			scans = append(scans, s)
			if page.Effort >= search.StepEffort/2 || len(page.Tasks) >= failureStep/2 {
				pace.Sleep(ctx, min(x.queues.RestAfterScan(began), left-time.Since(start)))
			}
		}
	}
	return counted, false, nil
}

// deathsOf returns the failures that brought dead letters here, using their arrival as the time of death.
// As in a filter, a leased letter does not count as dead.
func deathsOf(id routing.Partition, tasks []rows.Found) (failures []errorgroup.Failure[failedTask]) {
	for i := range tasks {
		f := &tasks[i]
		if death, ok := f.Death(); ok && f.State != rows.StoredDead {
			failures = append(failures, errorgroup.Failure[failedTask]{Task: failedTask{partition: id, task: f.StoredTask, attempts: death.Attempts, ofDependency: f.DiedOfDependency()}, Kind: f.Body.Kind,
				Error: death.Error, Type: death.ErrorType, Dead: f.State != rows.StoredLeased, AddedAt: f.AddedAt, At: f.AddedAt})
		}
	}
	return failures
}

// failuresOf returns the last failure of each task that has had one. Its time is in the history of the task.
func (x *Explainer) failuresOf(ctx context.Context, id routing.Partition, tasks []rows.Found) ([]errorgroup.Failure[failedTask], error) {
	if tasks = slices.DeleteFunc(tasks, func(f rows.Found) bool { return !f.Failed() }); len(tasks) == 0 {
		return nil, nil
	}
	if err := x.queues.ReadSteps(ctx, id, tasks); err != nil {
		return nil, err
	}
	attempts, err := x.queues.LastAttempts(ctx, id, tasks)
	failures := make([]errorgroup.Failure[failedTask], len(attempts))
	for i, last := range attempts {
		// A task has no history if it died without an attempt in this queue, or has ended since it was found.
		f := &tasks[i]
		failures[i] = errorgroup.Failure[failedTask]{Task: failedTask{id, f.StoredTask, last.Worker, f.EndedAttempts(), f.Cause.Kind == rows.CauseDependency}, Kind: f.Body.Kind,
			Step: f.FirstStep(), Error: f.LastError, Dead: f.State == rows.StoredDead, AddedAt: f.AddedAt, At: cmp.Or(last.EndedAt, f.DeadAt, f.AddedAt)}
		if f.Cause.Kind != rows.CauseDependency {
			failures[i].Type, failures[i].Version = last.ErrorType(), last.Extensions.WorkerVersion()
		}
	}
	return failures, err
}

// firstFailure returns the earliest failure that is known of a group. The tally has only the last one of each task, which
// is recent even if the task has been failing for hours. Reading all histories would take ten times as long, so that of
// the oldest task stands for them.
func (x *Explainer) firstFailure(ctx context.Context, g *errorGroup) (int64, error) {
	attempts, err := x.queues.Attempts(ctx, g.Oldest.partition, &g.Oldest.task)
	pattern := func(a rows.Attempt) errorgroup.Pattern { return errorgroup.ParseTyped(a.ErrorType(), a.Error) }
	for _, a := range attempts {
		// A long error may have lost a part that decides its group. Then it is compared with the last one, which was cut alike.
		if p := pattern(a); p.In(g.ID) || p.ID() == pattern(attempts[len(attempts)-1]).ID() {
			return min(a.EndedAt, g.Earliest), err
		}
	}
	return g.Earliest, err
}

func errorGroupProto(g *errorGroup, first int64, mark errorgroup.Mark, now int64) *v1.ErrorGroup {
	status, cameBack := g.Status(mark, now)
	newest := &g.Newest
	p := &v1.ErrorGroup{
		Id: g.ID, Pattern: g.Pattern(), Text: g.Text(), Retrying: g.Retrying, Dead: g.Dead, FirstAt: convert.Timestamp(first), NewestAt: convert.Timestamp(newest.At),
		Kinds: valuesProto("kind", &g.Kinds), Status: v1.ErrorStatus(status), MarkedAt: convert.Timestamp(mark.At), CameBack: cameBack,
		Sample: &v1.ErrorGroup_Sample{TaskId: newest.Task.task.ID.String(), Kind: newest.Kind, Error: strings.ToValidUTF8(newest.Error, ""),
			Attempts: newest.Task.attempts, WorkerIdentity: newest.Task.worker, WorkerVersion: newest.Version},
		ErrorType: newest.Type,
	}
	if versions := valuesProto("worker_version", &g.Versions); len(versions.Top) > 0 {
		p.WorkerVersions = versions
	}
	if steps := valuesProto("step", &g.Steps); len(steps.Top) > 0 {
		p.Steps = steps
	}
	p.LastHour, p.LastDay = historyProto(g.Hour), historyProto(g.Day)
	for i := range g.Variables {
		if v := &g.Variables[i]; v.Varies() {
			p.Varied = append(p.Varied, valuesProto(string(v.Class), v.Telling()))
		}
	}
	return p
}

func historyProto(h errorgroup.History) *v1.ErrorGroup_History {
	tasks := h.Tasks[:]
	for len(tasks) > 0 && tasks[0] == 0 {
		tasks, h.Start = tasks[1:], h.Start+int64(h.Step)
	}
	return &v1.ErrorGroup_History{Start: convert.Timestamp(h.Start), Step: durationpb.New(h.Step), Tasks: tasks}
}

func valuesProto(name string, c *errorgroup.Counter) *v1.ErrorGroup_Values {
	top, others := c.Top()
	p := &v1.ErrorGroup_Values{Type: name, OtherTasks: others}
	for _, n := range top {
		p.Top = append(p.Top, &v1.ErrorGroup_Values_Count{Value: n.Value, Tasks: n.N})
	}
	return p
}

// markOf returns the latest mark of a group or of its broad groups. The marks are in the order in which they were made.
func markOf(row *v1.StoredQueue, g *errorGroup) errorgroup.Mark {
	for _, m := range slices.Backward(row.GetErrorMarks()) {
		switch {
		case m.GetGroup() != g.ID && !slices.Contains(g.BroadIDs, m.GetGroup()):
		case m.GetIgnored():
			return errorgroup.Mark{Status: errorgroup.Ignored, At: m.GetAt()}
		case m.GetAt() == 0:
			return errorgroup.Mark{}
		default:
			return errorgroup.Mark{Status: errorgroup.Resolved, At: m.GetAt()}
		}
	}
	return errorgroup.Mark{}
}

// UpdateErrorGroup resolves, ignores or reopens a group. The marks are in the row of the queue, so they
// last exactly as long as it does.
func (x *Explainer) UpdateErrorGroup(ctx context.Context, req *v1.UpdateErrorGroupRequest) (*v1.UpdateErrorGroupResponse, error) {
	hiding, err := x.mark(ctx, req, errorgroup.Akin)
	if err == nil && hiding && req.GetAction() == v1.UpdateErrorGroupRequest_ACTION_REOPEN {
		// Only its errors show whether the mark of a coloured or boxed form still hides the group. In doubt, one does.
		list, listErr := x.ListErrorGroups(ctx, &v1.ListErrorGroupsRequest{
			Namespace: req.GetNamespace(), Queue: req.GetQueue(), MaxGroups: 1, Filter: &v1.TaskFilter{ErrorGroup: req.GetId()},
		})
		if listErr != nil || list.GetHiddenGroups() > 0 {
			_, err = x.mark(ctx, req, func(_, _ string) bool { return true })
		}
	}
	if err != nil {
		return nil, err
	}
	return &v1.UpdateErrorGroupResponse{}, nil
}

// mark changes the mark of a group, and reports whether any marks that hide groups remain. covers reports whether the mark
// of one group may apply to another.
func (x *Explainer) mark(ctx context.Context, req *v1.UpdateErrorGroupRequest, covers func(marked, group string) bool) (hiding bool, err error) {
	_, err = x.queues.ChangeRow(ctx, req.GetNamespace(), req.GetQueue(), func(row *v1.StoredQueue) error {
		marks := slices.DeleteFunc(row.GetErrorMarks(), func(m *v1.StoredErrorMark) bool { return m.GetGroup() == req.GetId() })
		mark := &v1.StoredErrorMark{Group: req.GetId(), Ignored: req.GetAction() == v1.UpdateErrorGroupRequest_ACTION_IGNORE}
		if req.GetAction() != v1.UpdateErrorGroupRequest_ACTION_REOPEN {
			mark.At = x.queues.Now()
		}
		// A mark without a time reopens a group that another mark would still hide, such as that of its broad group.
		if mark.At != 0 || slices.ContainsFunc(marks, func(m *v1.StoredErrorMark) bool { return m.GetAt() != 0 && covers(m.GetGroup(), mark.Group) }) {
			// Nobody removes the marks of groups that are long gone, so a full list must not refuse new ones. The oldest
			// resolved group goes first, because it is the least likely to still have tasks.
			if len(marks) >= api.MaxErrorMarks {
				oldest := max(slices.IndexFunc(marks, func(m *v1.StoredErrorMark) bool { return !m.GetIgnored() && m.GetAt() != 0 }), 0)
				marks = slices.Delete(marks, oldest, oldest+1)
			}
			marks = append(marks, mark)
		}
		row.ErrorMarks = marks
		hiding = slices.ContainsFunc(marks, func(m *v1.StoredErrorMark) bool { return m.GetAt() != 0 })
		return nil
	})
	return hiding, err
}
