package erasure

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Some gaps depend on what is left of a caller. If it has no body, the filter could not judge it, and its children may be the tenant's.
// If it has gathered an erased child and has anything left, that may quote the child.

// remains says how much is left of a task.
type remains int

const (
	nothingLeft remains = iota
	resultLeft
	bodyLeft
)

// findCallerGaps adds these gaps to the ledger.
func (j *job) findCallerGaps(ctx context.Context) error {
	l := j.ledger
	l.noteUnjudged()
	callers := slices.AppendSeq(slices.Collect(maps.Keys(l.doubtful)), maps.Keys(l.gatherers))
	return j.eachRemains(ctx, slices.DeleteFunc(callers, func(c caller) bool { return l.tasks[c.ref] }), func(c caller, left remains) {
		if left < bodyLeft {
			l.gaps.addAll(l.doubtful[c])
		}
		if left > nothingLeft && l.gatherers[c] {
			l.gaps.addTask(v1.ErasureGapReason_ERASURE_GAP_REASON_QUOTED, c.queue, c.id[:])
		}
	})
}

// keysToForget returns the targets for those of some candidates that have the keys of parents which are erased or no longer kept. No
// filter can judge the latter, and their keys only save a search.
func (j *job) keysToForget(ctx context.Context, candidates []*v1.ErasureScanPage_Candidate) (targets []*v1.StepErasureRequest_Target, _ error) {
	partitions := map[string]int32{}
	var parents []caller
	for _, c := range candidates {
		for _, p := range c.GetParents() {
			if _, known := partitions[p.GetQueue()]; !known {
				partitions[p.GetQueue()] = 1
				err := j.inQueue(ctx, p.GetQueue(), func(row *v1.StoredQueue) error {
					partitions[p.GetQueue()] = row.GetWritePartitions()
					return nil
				})
				if err != nil {
					return nil, err
				}
			}
			p.Partition = keyhome.Home(p.GetKey(), partitions[p.GetQueue()])
			parents = append(parents, callerOf(p))
		}
	}
	kept := map[caller]bool{}
	if err := j.eachRemains(ctx, parents, func(c caller, left remains) { kept[c] = left == bodyLeft }); err != nil {
		return nil, err
	}
	for _, c := range candidates {
		if gone := slices.DeleteFunc(c.GetParents(), func(p *v1.TaskLink) bool { return kept[callerOf(p)] && !j.ledger.belongs(p) }); len(gone) > 0 {
			targets = append(targets, &v1.StepErasureRequest_Target{Id: c.GetId(), Seq: c.GetSeq(), Parents: gone})
		}
	}
	return targets, nil
}

// eachRemains calls fn once for each of some tasks. It reorders them.
func (j *job) eachRemains(ctx context.Context, callers []caller, fn func(caller, remains)) error {
	slices.SortFunc(callers, func(a, b caller) int {
		return cmp.Or(cmp.Compare(a.queue, b.queue), cmp.Compare(a.partition, b.partition), bytes.Compare(a.id[:], b.id[:]))
	})
	for callers = slices.Compact(callers); len(callers) > 0; {
		page := firstPage(callers)
		callers = callers[len(page):]
		id := routing.Root(j.name.Namespace, page[0].queue).Sibling(page[0].partition)
		found, err := views.Stored(ctx, j.svc.Queues, id, func(v *storage.View, uid uint64) (map[caller]remains, error) { return readRemains(v, uid, page) })
		if err := cmp.Or(err, j.report(ctx, "")); err != nil {
			return err
		}
		for _, c := range page {
			fn(c, found[c])
		}
	}
	return nil
}

// firstPage returns the first of some sorted callers, which are all in one partition.
func firstPage(callers []caller) []caller {
	page := callers[:min(len(callers), background.PageRows)]
	if end := slices.IndexFunc(page, func(c caller) bool { return c.queue != page[0].queue || c.partition != page[0].partition }); end >= 0 {
		return page[:end]
	}
	return page
}

func readRemains(v rows.View, uid uint64, callers []caller) (map[caller]remains, error) {
	found := map[caller]remains{}
	v = rows.ReadAhead(v, len(callers), func(v rows.View, i int) { _, _, _ = rows.FindTask(v, uid, callers[i].id) })
	for _, c := range callers {
		switch f, ok, err := rows.FindTask(v, uid, c.id); {
		case err != nil:
			return nil, err
		case ok && (!f.Gone || f.Kept.Whole()):
			found[c] = bodyLeft
		case f.Kept.HasResult():
			found[c] = resultLeft
		}
	}
	return found, nil
}
