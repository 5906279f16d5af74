package finding

import (
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// ShortHistory says how far back a queue's history reaches and why, as a predicate of it. It is empty if nothing was removed early.
func ShortHistory(k *v1.KeptCounts, now time.Time) string {
	if k.GetCompleteSince() == nil {
		return ""
	}
	reach := "is complete only for the last " + text.Age(max(now.Sub(k.GetCompleteSince().AsTime()), time.Second))
	if k.GetLimitedBy() == v1.KeptCounts_LIMIT_DISK_SPACE {
		return reach + ", because disks were low on space"
	}
	return reach + ", because the queue has reached its size limit for kept tasks"
}
