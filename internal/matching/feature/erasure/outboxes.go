package erasure

import (
	"context"
	"fmt"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// outboxPatience is how long a pass waits for the messages that are between partitions.
const outboxPatience = 30 * time.Second

// awaitOutboxes waits for the messages that exist now, because no scan sees the tasks and the results in them. It notes the partitions
// that have some left as stuck, and does not wait for them again.
func (j *job) awaitOutboxes(ctx context.Context, stuck map[routing.Partition]bool) error {
	end := j.svc.Monotonic() + int64(outboxPatience)
	return j.eachPartition(ctx, func(id routing.Partition) error {
		m, ok, err := j.svc.StoredMeta(ctx, id)
		if err != nil || !ok {
			return err
		}
		for pause := pace.Doubling(background.FirstRetry, background.LastRetry); ; {
			waiting, err := views.Stored(ctx, j.svc.Queues, id, func(v *storage.View, uid uint64) ([]string, error) { return waitingStreams(v, uid, m.NextSeq) })
			switch {
			case err != nil || len(waiting) == 0:
				return err
			case stuck[id] || j.svc.Monotonic() > end:
				stuck[id] = true
				for _, to := range waiting {
					j.ledger.gaps.add(v1.ErasureGapReason_ERASURE_GAP_REASON_UNDER_WAY, to, 1)
				}
				return nil
			}
			if err := j.wait(ctx, &pause, fmt.Sprintf("waiting for tasks that are on their way from queue %q", id.Queue)); err != nil {
				return err
			}
		}
	})
}

// waitingStreams returns the queues of the streams that have a message with a number below before.
func waitingStreams(v rows.View, uid, before uint64) (queues []string, _ error) {
	streams, err := rows.Streams(v, uid)
	for i := 0; i < len(streams) && err == nil; i++ {
		var some bool
		if some, err = rows.HasMessages(v, uid, streams[i].OutboxStream, 0, before); some {
			queues = append(queues, streams[i].Queue)
		}
	}
	return queues, err
}
