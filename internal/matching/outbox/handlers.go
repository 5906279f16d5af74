package outbox

import (
	"slices"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/internal/matching/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func hasKind(page []rows.Message, kind rows.MessageKind) bool {
	return slices.ContainsFunc(page, func(m rows.Message) bool { return m.Kind == kind })
}

// addressHandlers replaces the failures in a page with the tasks of their handlers, in one write.
func (c *relay) addressHandlers(page []rows.Message) error {
	u := &partition.UpdateLane{}
	for _, m := range page {
		if m.Kind != rows.MessageFailure {
			continue
		}
		failure, task, err := m.Failure()
		if err != nil {
			c.svc.Log.Error("a failed task is damaged, so its failure handler is unknown", "partition", c.ID().String(), "err", err)
			c.discard(u, m, err.Error())
			continue
		}
		spec, queue := convert.HandlerSpec(failure, &task, c.ID().Queue)
		if spec == nil {
			u.Done = append(u.Done, m.Number)
			continue
		}
		handler := rows.Message{Number: m.Number, Kind: rows.MessageHandler, ID: routing.TaskID(uuid.Must(uuid.NewV7()))}
		if handler.Body, err = proto.Marshal(spec); err != nil {
			return err
		}
		u.Divert = append(u.Divert, partition.Diverted{To: rows.TaskLane(queue), Message: handler})
	}
	return c.update(u)
}
