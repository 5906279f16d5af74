package queuerow

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Encode returns a queue's row: a version byte and a switchyard.v1.StoredQueue.
func Encode(q *v1.StoredQueue) ([]byte, error) {
	return proto.MarshalOptions{Deterministic: true}.MarshalAppend([]byte{rows.FormatV1}, q)
}

// Decode reads a queue's row.
func Decode(row []byte) (*v1.StoredQueue, error) {
	if len(row) == 0 || row[0] != rows.FormatV1 {
		return nil, rows.Corrupt("queue")
	}
	q := &v1.StoredQueue{}
	if err := proto.Unmarshal(row[1:], q); err != nil {
		return nil, fmt.Errorf("%w: %w", rows.Corrupt("queue"), err)
	}
	return q, nil
}

// HeldFor returns for how long the tasks of a fairness key are held back, or all tasks if key is nil.
func HeldFor(row *v1.StoredQueue, key *string, now int64) (d time.Duration) {
	for _, h := range row.GetHolds() {
		if h.FairnessKey == nil || (key != nil && *key == *h.FairnessKey) {
			d = max(d, h.GetUntil().AsTime().Sub(time.Unix(0, now)))
		}
	}
	return d
}

// LatestMoveSources returns the few sources that an explanation can afford to ask, since autoscalers call often.
func LatestMoveSources(row *v1.StoredQueue) []string {
	all := row.GetMoveSources()
	return all[max(len(all)-3, 0):]
}
