package convert

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// ShowErasure returns an erasure as users see it. It shares no memory with the stored one.
func ShowErasure(stored *v1.Erasure) *v1.Erasure {
	e := proto.CloneOf(stored)
	for _, gap := range e.GetGaps() {
		gap.Description = describeGap(gap)
	}
	return e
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
		return "The filter cannot judge " + some("ended task") + " without history. Results, errors, steps, logs and children may remain. Select by ID or age."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_ADDED_LATER:
		return "The filter also matches " + some("task") + ", added after the start. Stop the producers, and erase again."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_UNDER_WAY:
		return "Tasks or results from " + where + " wait for a queue that does not take them. Make room there, and erase again."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_STILL_RUNNING:
		return "The key or unique value of " + some("erased task") + " stays until its lease has ended. Erase again after that, to clean the files."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_SCHEDULE:
		return "A text of the filter is in " + some("schedule") + ". Delete or change that, and erase again."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_SETTINGS:
		return "A text of the filter is in the settings of " + where + ". Change them or lift the hold, and erase again."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_OPERATION:
		return "A text of the filter is in the record of " + some("operation") + ". A queue remembers its last 100."
	case v1.ErasureGapReason_ERASURE_GAP_REASON_LIMIT:
		return "An erasure selects at most a million tasks, and has left " + some("task") + ". Erase again."
	}
	return "The server cannot reach an application's outbox, offloaded objects, older backups, or what workers have logged."
}
