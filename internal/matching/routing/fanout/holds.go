package fanout

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
)

// maxHold bounds what a wrong Retry-After can do.
const maxHold = 24 * time.Hour

var errHeld = errors.New("the hold exists")

// HoldQueue holds back a queue or a fairness key; see QueueService.
func (q *Queues) HoldQueue(ctx context.Context, req *v1.HoldQueueRequest) (*v1.HoldQueueResponse, error) {
	now := q.now()
	d := min(req.GetDuration().AsDuration(), maxHold)
	if req.GetLimit() {
		if resp, err := q.holdLimit(ctx, req.GetNamespace(), req.GetQueue(), d); resp != nil || err != nil {
			return resp, err
		}
	}
	resp := &v1.HoldQueueResponse{}
	_, err := q.ChangeRow(ctx, req.GetNamespace(), req.GetQueue(), func(row *v1.StoredQueue) (err error) {
		resp.Until, err = addHold(row, req.FairnessKey, now, d)
		return err
	})
	if err != nil && err != errHeld {
		return nil, err
	}
	return resp, nil
}

// addHold makes sure of a hold that lasts for d, and returns its end. The error is errHeld if the row had one.
func addHold(row *v1.StoredQueue, key *string, now int64, d time.Duration) (*timestamppb.Timestamp, error) {
	// All workers hear a 429 at about the same time. With a little more than the first one asks for, the others need no write.
	hold := &v1.QueueHold{FairnessKey: key, Until: convert.Timestamp(now + int64(d+min(d/10, time.Second)))}
	row.Holds = activeHolds(row, now)
	i := slices.IndexFunc(row.Holds, func(h *v1.QueueHold) bool {
		return (h.FairnessKey == nil) == (key == nil) && h.GetFairnessKey() == hold.GetFairnessKey()
	})
	switch {
	case i >= 0 && row.Holds[i].Until.AsTime().UnixNano() >= now+int64(d):
		return row.Holds[i].Until, errHeld
	case d == 0:
		return hold.Until, errHeld
	case i >= 0:
		row.Holds[i] = hold
	case key != nil && len(row.Holds) >= api.MaxFairnessKeys:
		return nil, reason.New(codes.InvalidArgument, reason.InvalidFairness, map[string]string{"field": "fairness_key"},
			"queue %q already has %d holds, which is the limit; hold the whole queue instead", row.GetName(), len(row.Holds))
	default:
		row.Holds = append(row.Holds, hold)
	}
	return hold.Until, nil
}

// activeHolds returns the holds of a queue that have not ended.
func activeHolds(row *v1.StoredQueue, now int64) []*v1.QueueHold {
	return slices.DeleteFunc(slices.Clone(row.GetHolds()), func(h *v1.QueueHold) bool { return h.GetUntil().AsTime().UnixNano() <= now })
}
