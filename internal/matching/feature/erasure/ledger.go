package erasure

import (
	"cmp"
	"maps"
	"slices"
	"unique"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

const (
	// maxNames is how many tasks and objects an erasure has in memory when it stops selecting.
	maxNames = 1_000_000
	// maxGapQueues is for how many queues an erasure lists a gap. The others share one entry.
	maxGapQueues = 5
)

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

	erased, cancelled, related int64
	gaps                       map[gapKey]int64
}

type gapKey struct {
	reason v1.ErasureGapReason
	queue  string
}

func newLedger(limit int) *ledger {
	return &ledger{limit: limit, tasks: map[ref]bool{}, objects: map[string]bool{}, gaps: map[gapKey]int64{}}
}

// choose returns the target for a candidate, or nil. It notes the gap of one that it leaves.
func (l *ledger) choose(queue string, c *v1.ErasureScanPage_Candidate) *v1.StepErasureRequest_Target {
	belongs := func(queue string, id []byte) bool {
		_, ok := l.tasks[refOf(queue, id)]
		return ok
	}
	related := belongs(queue, c.GetId()) || slices.ContainsFunc(c.GetSources(), func(s *v1.TaskLink) bool { return belongs(s.GetQueue(), s.GetId()) })
	switch {
	case related || (c.GetMatches() && len(l.tasks)+len(l.objects) < l.limit):
		return &v1.StepErasureRequest_Target{Id: c.GetId(), Seq: c.GetSeq(), Related: !c.GetMatches()}
	case c.GetMatches():
		l.gaps[gapKey{v1.ErasureGapReason_ERASURE_GAP_REASON_LIMIT, queue}]++
	case c.GetGap() != 0:
		l.gaps[gapKey{c.GetGap(), queue}]++
	}
	return nil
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

// listGaps returns the gaps by reason and by queue.
func (l *ledger) listGaps() (all []*v1.ErasureGap) {
	keys := slices.SortedFunc(maps.Keys(l.gaps), func(a, b gapKey) int { return cmp.Or(cmp.Compare(a.reason, b.reason), cmp.Compare(a.queue, b.queue)) })
	listed := map[v1.ErasureGapReason]int{}
	for _, key := range keys {
		switch listed[key.reason]++; {
		case listed[key.reason] <= maxGapQueues:
			all = append(all, &v1.ErasureGap{Reason: key.reason, Queue: key.queue})
		case listed[key.reason] == maxGapQueues+1:
			all = append(all, &v1.ErasureGap{Reason: key.reason})
		}
		all[len(all)-1].Count += l.gaps[key]
	}
	return append(all, &v1.ErasureGap{Reason: v1.ErasureGapReason_ERASURE_GAP_REASON_OUTSIDE})
}
