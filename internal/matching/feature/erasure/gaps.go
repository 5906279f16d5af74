package erasure

import (
	"cmp"
	"slices"

	"github.com/google/uuid"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

const (
	// maxGapQueues is for how many queues an erasure lists a gap. The others share one entry.
	maxGapQueues = 5
	// maxGapIDs is how many tasks a gap names.
	maxGapIDs = 20
)

// gapList has one gap for each reason and queue, in that order.
type gapList []*v1.ErasureGap

func (l *gapList) add(reason v1.ErasureGapReason, queue string, count int64, ids ...string) {
	key := &v1.ErasureGap{Reason: reason, Queue: queue}
	at, found := slices.BinarySearchFunc(*l, key, func(a, b *v1.ErasureGap) int {
		return cmp.Or(cmp.Compare(a.GetReason(), b.GetReason()), cmp.Compare(a.GetQueue(), b.GetQueue()))
	})
	if !found {
		*l = slices.Insert(*l, at, key)
	}
	extend((*l)[at], count, ids)
}

func extend(gap *v1.ErasureGap, count int64, ids []string) {
	gap.Count += count
	gap.TaskIds = append(gap.TaskIds, ids[:min(len(ids), maxGapIDs-len(gap.TaskIds))]...)
}

func (l *gapList) addTask(reason v1.ErasureGapReason, queue string, id []byte) {
	l.add(reason, queue, 1, uuid.UUID(refOf(queue, id).id).String())
}

func (l *gapList) addAll(other gapList) {
	for _, gap := range other {
		l.add(gap.GetReason(), gap.GetQueue(), gap.GetCount(), gap.GetTaskIds()...)
	}
}

// report returns the gaps as an erasure stores them.
func (l gapList) report() (all []*v1.ErasureGap) {
	listed := map[v1.ErasureGapReason]int{}
	for _, gap := range l {
		reason := gap.GetReason()
		switch listed[reason]++; {
		case listed[reason] <= maxGapQueues:
			all = append(all, &v1.ErasureGap{Reason: reason, Queue: gap.GetQueue()})
		case listed[reason] == maxGapQueues+1:
			all = append(all, &v1.ErasureGap{Reason: reason})
		}
		extend(all[len(all)-1], gap.GetCount(), gap.GetTaskIds())
	}
	return append(all, &v1.ErasureGap{Reason: v1.ErasureGapReason_ERASURE_GAP_REASON_OUTSIDE})
}
