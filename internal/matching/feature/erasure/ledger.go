package erasure

import (
	"slices"
	"unique"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// maxNames is how many tasks and objects an erasure has in memory when it stops selecting.
const maxNames = 1_000_000

// ref names a task. All that have had an ID in a queue count as one.
type ref struct {
	queue string
	id    routing.TaskID
}

func refOf(queue string, id []byte) (r ref) {
	r.queue = unique.Make(queue).Value()
	copy(r.id[:], id)
	return r
}

// ledger is what an erasure knows of the tasks that it has taken. It decides which others it takes, and does no I/O.
type ledger struct {
	limit int // see maxNames
	// tasks has those that belong to the erasure. It is false for one that has only been named so far.
	tasks map[ref]bool
	// named are those that have yet to be looked up.
	named   []ref
	objects map[string]bool
	// gatherers may have read the result or the error of an erased task.
	gatherers map[caller]bool

	erased, cancelled, related int64

	// These are from the current pass. doubtful has the children that are left, by the callers that the filter might have selected.
	gaps     gapList
	doubtful map[caller]gapList
}

// caller names a task that has started another.
type caller struct {
	ref
	partition int32
}

func callerOf(link *v1.TaskLink) caller {
	return caller{refOf(link.GetQueue(), link.GetId()), link.GetPartition()}
}

func newLedger(limit int) *ledger {
	return &ledger{limit: limit, tasks: map[ref]bool{}, objects: map[string]bool{}, gatherers: map[caller]bool{}}
}

// beginPass forgets what the last pass has left.
func (l *ledger) beginPass() {
	l.gaps = nil
	l.doubtful = map[caller]gapList{}
}

func (l *ledger) belongs(link *v1.TaskLink) bool {
	_, ok := l.tasks[refOf(link.GetQueue(), link.GetId())]
	return ok
}

// choose returns the target for a candidate, or nil. It notes the gap of one that it leaves.
func (l *ledger) choose(queue string, c *v1.ErasureScanPage_Candidate) *v1.StepErasureRequest_Target {
	related := l.belongs(&v1.TaskLink{Queue: queue, Id: c.GetId()}) || slices.ContainsFunc(c.GetSources(), l.belongs)
	switch {
	case related || (c.GetMatches() && len(l.tasks)+len(l.objects) < l.limit):
		return &v1.StepErasureRequest_Target{Id: c.GetId(), Seq: c.GetSeq(), Related: !c.GetMatches(), OnlyNames: c.GetOnlyNames()}
	case c.GetMatches():
		l.gaps.addTask(v1.ErasureGapReason_ERASURE_GAP_REASON_LIMIT, queue, c.GetId())
	case c.GetGap() != 0:
		l.gaps.addTask(c.GetGap(), queue, c.GetId())
	case c.GetPossibleOwner() != nil:
		l.doubt(callerOf(c.GetPossibleOwner()), queue, c.GetId())
	}
	return nil
}

// doubt notes a child that is a gap if its caller turns out not to be kept. Beyond the limit, that is assumed.
func (l *ledger) doubt(by caller, queue string, id []byte) {
	children, known := l.doubtful[by]
	if !known && len(l.doubtful) >= l.limit {
		l.gaps.addTask(v1.ErasureGapReason_ERASURE_GAP_REASON_ORPHANED, queue, id)
		return
	}
	children.addTask(v1.ErasureGapReason_ERASURE_GAP_REASON_ORPHANED, queue, id)
	l.doubtful[by] = children
}

// asDependent returns the target for a candidate that stays, if it has the keys of erased parents, or nil.
func (l *ledger) asDependent(c *v1.ErasureScanPage_Candidate) *v1.StepErasureRequest_Target {
	erased := slices.DeleteFunc(c.GetParents(), func(p *v1.TaskLink) bool { return !l.belongs(p) })
	if len(erased) == 0 {
		return nil
	}
	return &v1.StepErasureRequest_Target{Id: c.GetId(), Seq: c.GetSeq(), Parents: erased}
}

// note takes a task that was erased, or would be. The same one may come again.
func (l *ledger) note(queue string, t *v1.ErasedTask) {
	if r := refOf(queue, t.GetId()); !l.tasks[r] {
		l.tasks[r] = true
		l.erased++
		if t.GetCancelled() {
			l.cancelled++
		}
		if t.GetRelated() {
			l.related++
		}
	}
	for _, link := range t.GetLinks() {
		r := refOf(link.GetQueue(), link.GetId())
		if _, known := l.tasks[r]; !known {
			l.tasks[r] = false
			l.named = append(l.named, r)
		}
	}
	if t.GetGatherer() != nil {
		l.gatherers[callerOf(t.GetGatherer())] = true
	}
	for _, name := range t.GetObjects() {
		l.objects[name] = true
	}
}

// takeNamed returns the tasks to look up, by queue.
func (l *ledger) takeNamed() map[string][]*v1.StepErasureRequest_Target {
	byQueue := map[string][]*v1.StepErasureRequest_Target{}
	for _, r := range l.named {
		if !l.tasks[r] {
			byQueue[r.queue] = append(byQueue[r.queue], &v1.StepErasureRequest_Target{Id: r.id[:], Related: true})
		}
	}
	l.named = nil
	return byQueue
}

// count sets the counts of an erasure.
func (l *ledger) count(e *v1.Erasure) {
	e.Erased = l.erased
	e.Cancelled = l.cancelled
	e.Related = l.related
	e.Objects = int64(len(l.objects))
}
