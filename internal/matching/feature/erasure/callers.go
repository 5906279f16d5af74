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
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Two gaps depend on what is left of a caller. If it has no body, the filter could not judge it, and its children may be the tenant's.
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
	callers := slices.AppendSeq(slices.Collect(maps.Keys(l.doubtful)), maps.Keys(l.gatherers))
	callers = slices.DeleteFunc(callers, func(c caller) bool { return l.tasks[c.ref] })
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
			if found[c] < bodyLeft {
				l.gaps.addAll(l.doubtful[c])
			}
			if found[c] > nothingLeft && l.gatherers[c] {
				l.gaps.addTask(v1.ErasureGapReason_ERASURE_GAP_REASON_QUOTED, c.queue, c.id[:])
			}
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
