package fanout

import (
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/quota"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/warnings"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

// defaultPartitions returns how many partitions a new queue has that does not say.
func (q *Queues) defaultPartitions(namespace string) int32 {
	if limit, _ := q.quota(namespace, quota.Partitions); limit > 0 {
		return int32(min(int64(q.partitions), limit))
	}
	return int32(q.partitions)
}

// resetPartitions follows UpdateQueueRequest.ResetPartitions, in a row that has its new configuration.
func (q *Queues) resetPartitions(row *v1.StoredQueue, req *v1.UpdateQueueRequest) {
	if !req.GetResetPartitions() || row.Config.Partitions != 0 {
		return
	}
	row.Config.Partitions = q.defaultPartitions(row.GetNamespace())
	q.setPartitions(row)
	// The scaler returns to the configured number, and would take its present one for that if there were none.
	if !queuerow.Managed(row) {
		row.Config.Partitions = 0
	}
}

// withScalersPartitions returns declared settings with the number of partitions that the scaler has noted to return to.
// That is no difference while scaling stays on, or if it is the default. row may be nil.
func (q *Queues) withScalersPartitions(c *v1.QueueConfig, row *v1.StoredQueue) *v1.QueueConfig {
	noted := row.GetConfig().GetPartitions()
	harmless := c.GetScaling().GetMode() == v1.QueueScaling_MODE_ON || noted == q.defaultPartitions(row.GetNamespace())
	if c.Partitions != 0 || !queuerow.Managed(row) || !harmless {
		return c
	}
	c = proto.CloneOf(c)
	c.Partitions = noted
	return c
}

// warnings says which settings would have no effect in the queue of a row, which may be nil. change is the latest one, or a planned one without a time.
func (q *Queues) warnings(c *v1.QueueConfig, row *v1.StoredQueue, change *v1.SettingsChange) []*v1.SettingWarning {
	var since time.Duration
	if at := change.GetChangedAt(); at != nil {
		since = time.Duration(q.now() - at.AsTime().UnixNano())
	}
	return warnings.OfQueue(c, warnings.Facts{Retry: partition.DefaultSettings().Retry, KeepCompleted: q.keep, Partitions: int32(q.partitions),
		Scaled: queuerow.Managed(row), Changed: change.GetPaths(), Previous: change.GetPrevious(), SinceChange: since,
		Namespace: row.GetNamespace(), Queue: row.GetName()})
}

func (q *Queues) warningTexts(row *v1.StoredQueue) []string {
	return warnings.Texts(q.warnings(row.GetConfig(), row, row.GetLastChange()))
}
