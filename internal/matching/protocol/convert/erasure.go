package convert

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// ShowErasure returns an erasure as users see it. It shares no memory with the stored one.
func ShowErasure(stored *v1.Erasure) *v1.Erasure {
	e := proto.CloneOf(stored)
	for _, gap := range e.GetGaps() {
		gap.Description = describeGap(gap) + nameSome(gap)
	}
	return e
}

// nameSome returns a sentence with the first IDs of a gap, if it has any.
func nameSome(gap *v1.ErasureGap) string {
	ids := gap.GetTaskIds()[:min(len(gap.GetTaskIds()), 3)]
	switch {
	case len(ids) == 0:
		return ""
	case int64(len(ids)) < gap.GetCount():
		return " The first IDs are " + strings.Join(ids, ", ") + "."
	case len(ids) == 1:
		return " Its ID is " + ids[0] + "."
	}
	return " Their IDs are " + strings.Join(ids, ", ") + "."
}

func describeGap(gap *v1.ErasureGap) string {
	where := "other queues"
	if gap.GetQueue() != "" {
		where = fmt.Sprintf("queue %q", gap.GetQueue())
	}
	some := func(noun string) string { return text.Plural(gap.GetCount(), noun) + " of " + where }
	switch gap.GetReason() {
	case v1.ErasureGapReason_ERASURE_GAP_REASON_UNREADABLE:
		return "The payload is encrypted, offloaded or not yet restored in " + some("task") + ". Select by a fairness key, a header or an ID instead."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_NOT_KEPT:
		return "The filter cannot judge " + some("ended task") + " without history. Results, errors, steps, logs and unique values may remain. Select by ID or age."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_ADDED_LATER:
		return "The filter also matches " + some("task") + ", added after the start. Stop the producers, and erase again."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_UNDER_WAY:
		return "Tasks or results wait for " + where + ", which does not take them, and no filter can read them until it does. Make room there, and erase again."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_STILL_RUNNING:
		return "The key or unique value of " + some("cancelled task") + " stays until its lease has ended. Erase again after that, to clean the files."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_SCHEDULE:
		return "A text of the filter is in " + some("schedule") + ". Delete or change that, and erase again."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_SETTINGS:
		return "A text of the filter is in the settings of " + where + ". Change them or lift the hold, and erase again."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_OPERATION:
		return "A text of the filter is in the record of " + some("operation") + ". A queue remembers its last 100."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_ORPHANED:
		return "The filter cannot judge the callers of " + some("task") + ", since they are not kept. Check whose these are, and erase them by ID."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_QUOTED:
		return "An erased child was gathered by " + some("task") + ", whose own results, errors and logs may quote it. Check them, and erase them by ID."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_NEEDED:
		return "A retention of their own, the time of a result, or a task that needs them keeps " + some("ended task") + ". Erase again later."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_GATHERED:
		return "The steps of " + some("task") + " have results, errors or keys of children that are no longer kept. Check whose these are, and erase the children by ID."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_LIMIT:
		return "An erasure selects at most a million tasks, and has left " + some("task") + ". Erase again."
	}
	return "The server cannot reach an application's outbox, offloaded objects, older backups, or what workers have logged."
}
