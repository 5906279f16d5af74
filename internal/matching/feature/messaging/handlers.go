package messaging

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func hasKind(page []rows.Message, kind rows.MessageKind) bool {
	return slices.ContainsFunc(page, func(m rows.Message) bool { return m.Kind == kind })
}

// addressHandlers replaces the failures in a page with the tasks of their handlers, in one write.
func (c *relay) addressHandlers(page []rows.Message) error {
	u := &partition.UpdateStream{}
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
		handler := rows.Message{Number: m.Number, Kind: rows.MessageHandler, ID: m.ID}
		if m.Cause.Handler == nil {
			handler.ID = routing.NewTaskID(c.svc.Now())
		}
		if handler.Body, err = proto.Marshal(spec); err != nil {
			return err
		}
		u.Divert = append(u.Divert, partition.Diverted{To: rows.TaskStream(queue), Message: handler})
	}
	return c.update(u)
}

// withdrawnHandlers returns the numbers of the failure handlers in a page whose tasks have been redriven.
func (c *relay) withdrawnHandlers(ctx context.Context, page []rows.Message) ([]uint64, error) {
	if !hasKind(page, rows.MessageHandler) {
		return nil, nil
	}
	handlers := map[routing.TaskID]uint64{}
	for _, m := range page {
		if m.Kind == rows.MessageHandler {
			handlers[m.ID] = m.Number
		}
	}
	return background.View(ctx, c.Partition, func(v *storage.View) (numbers []uint64, err error) {
		err = rows.EachWithdrawal(v, c.UID(), &rows.Withdrawal{}, func(w *rows.Withdrawal) bool {
			if number, ok := handlers[w.Handler.ID]; ok {
				numbers = append(numbers, number)
			}
			return true
		})
		return numbers, err
	})
}
