package finding

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// ShortHistory describes a history from which tasks were removed early, either for low space or by the queue's limit.
func ShortHistory(reach time.Duration, lowSpace bool) string {
	cause := "of its limit keep_completed_bytes, which is divided among its partitions"
	if lowSpace {
		cause = "disks were low on space"
	}
	return "complete only for the last " + text.Age(max(reach, time.Second)) + ", because " + cause
}
