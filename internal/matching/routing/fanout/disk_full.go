package fanout

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
)

// smallSettings is by how many bytes settings may grow on a full disk. An operator may need a new limit to free space.
const smallSettings = 256

// checkRoomForQueue refuses a new queue on a full disk. A program that creates its queues whenever it starts still learns that they exist.
func (q *Queues) checkRoomForQueue(ctx context.Context, namespace, queue string) error {
	if q.router == nil || !q.router.NoRoom(q.NamespaceBucket(namespace)) {
		return nil
	}
	_, err := q.GetRow(ctx, namespace, queue)
	if reason.Of(err) == reason.QueueNotFound {
		return apierr.ErrNoRoom(queue)
	}
	return err
}

func (q *Queues) checkRoomForSettings(row *v1.StoredQueue, config *v1.QueueConfig) error {
	if q.router.NoRoom(q.NamespaceBucket(row.GetNamespace())) && proto.Size(config) > proto.Size(row.GetConfig())+smallSettings {
		return apierr.ErrNoRoom(row.GetName())
	}
	return nil
}
