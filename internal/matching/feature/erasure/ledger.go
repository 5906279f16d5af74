package erasure

import (
	"bytes"
	"cmp"
	"maps"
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

func (r ref) compare(other ref) int {
	return cmp.Or(cmp.Compare(r.queue, other.queue), bytes.Compare(r.id[:], other.id[:]))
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
	// unjudged says by how many the ended children in the steps of a caller exceed those that the pass has found.
	unjudged map[ref]int32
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
	l.unjudged = map[ref]int32{}
}

func (l *ledger) belongs(link *v1.TaskLink) bool {
	_, ok := l.tasks[refOf(link.GetQueue(), link.GetId())]
	return ok
}

// choose returns the target for a candidate, or nil. It notes the gap of one that it leaves.
func (l *ledger) choose(queue string, c *v1.ErasureScanPage_Candidate) *v1.StepErasureRequest_Target {
	if c.GetPossibleChildren() > 0 {
		l.countChildren(refOf(queue, c.GetId()), c.GetPossibleChildren())
	}
	if by := c.GetJudgedFor(); by != nil {
		l.countChildren(callerOf(by).ref, -1)
	}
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

// countChildren leaves out further callers once there are too many, unless they may turn out to be a gap.
func (l *ledger) countChildren(by ref, n int32) {
	switch _, known := l.unjudged[by]; {
	case known || len(l.unjudged) < l.limit:
		l.unjudged[by] += n
		if l.unjudged[by] == 0 {
			delete(l.unjudged, by)
		}
	case n > 0:
		l.gaps.addTask(v1.ErasureGapReason_ERASURE_GAP_REASON_GATHERED, by.queue, by.id[:])
	}
}

// noteUnjudged adds the gaps of the callers that stay, and have children which the pass has not found.
func (l *ledger) noteUnjudged() {
	for _, by := range slices.SortedFunc(maps.Keys(l.unjudged), ref.compare) {
		if l.unjudged[by] > 0 && !l.tasks[by] {
			l.gaps.addTask(v1.ErasureGapReason_ERASURE_GAP_REASON_GATHERED, by.queue, by.id[:])
		}
	}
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

// noteChildren takes a caller whose steps are the last trace of some children, and counts these as erased.
func (l *ledger) noteChildren(in routing.Partition, by *v1.StepErasureRequest_Target) {
	gatherer := &v1.TaskLink{Queue: in.Queue, Id: by.GetId(), Partition: in.Number}
	for _, step := range by.GetChildren() {
		if !l.tasks[refOf(step.GetQueue(), step.GetChild())] {
			l.note(step.GetQueue(), &v1.ErasedTask{Id: step.GetChild(), Gatherer: gatherer})
		}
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
