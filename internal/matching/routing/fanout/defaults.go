package fanout

import (
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/quota"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/warnings"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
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
	if req.GetResetPartitions() && row.Config.Partitions == 0 {
		row.Config.Partitions = q.defaultPartitions(row.GetNamespace())
		q.setPartitions(row)
		row.Config.Partitions = 0
	}
}

// warnings says which settings have no effect, given the defaults of this server.
func (q *Queues) warnings(c *v1.QueueConfig) []*v1.SettingWarning {
	return warnings.OfQueue(c, warnings.Defaults{Retry: partition.DefaultSettings().Retry, KeepCompleted: q.keep})
}

func (q *Queues) warningTexts(c *v1.QueueConfig) []string { return warnings.Texts(q.warnings(c)) }
