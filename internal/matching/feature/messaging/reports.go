package messaging

import (
	"cmp"
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// The reports of children to their callers. Repeating one does no harm, so they need no ticket.

// lostChild returns the report about a child that no partition will report on. what completes a sentence about it.
func lostChild(caller *rows.Caller, id routing.TaskID, what string) rows.Message {
	r := rows.Report{Caller: *caller, Child: id, Outcome: rows.OutcomeDeleted, Error: rows.ErrorParts{Message: what}}
	return r.Message()
}

// report delivers the reports in a page.
func (c *relay) report(ctx context.Context, page []rows.Message) error {
	ctx, done := c.withAdaptiveTimeout(ctx)
	defer done()
	sent, err := c.svc.sendReports(ctx, c.ID(), c.stream, page)
	if err != nil {
		return err
	}
	c.svc.messages.WithLabelValues("delivered").Add(float64(len(sent)))
	return c.update(&partition.UpdateStream{Done: sent})
}

// sendReports delivers the reports among some messages, and returns their numbers.
func (svc *Service) sendReports(ctx context.Context, from routing.Partition, to rows.OutboxStream, page []rows.Message) (sent []uint64, err error) {
	req := &v1.DeliverMessagesRequest{Namespace: from.Namespace, Queue: to.Queue, Partition: to.Partition, SourceQueue: from.Queue, SourcePartition: from.Number}
	for _, m := range page {
		if m.Kind == rows.MessageReport {
			sent = append(sent, m.Number)
			req.Messages = append(req.Messages, &v1.DeliverMessagesRequest_Message{Number: m.Number, Row: m.Append(nil)})
		}
	}
	if sent == nil {
		return nil, nil
	}
	peer, _, err := svc.Peers.Owner(routing.Root(from.Namespace, to.Queue).Sibling(to.Partition))
	if err == nil {
		_, err = peer.DeliverMessages(ctx, req)
	}
	return sent, err
}

func (svc *Service) receiveReports(ctx context.Context, p background.Partition, req *v1.DeliverMessagesRequest) error {
	reports := make([]rows.Report, len(req.GetMessages()))
	for i, m := range req.GetMessages() {
		decoded, err := rows.DecodeMessage(m.GetNumber(), m.GetRow())
		if err = cmp.Or(err, rows.Decode(decoded.Body, &reports[i])); err != nil {
			return err
		}
	}
	return svc.to.Reports(ctx, p, reports)
}

// SendLastReports tells the callers that wait for the tasks of a partition whose rows are about to be deleted.
func (svc *Service) SendLastReports(ctx context.Context, id routing.Partition) error {
	err := svc.EachLeftPage(ctx, id, func(l rows.OutboxStream, page []rows.Message) error { return svc.sendLast(ctx, id, l, page) })
	for from := uint64(0); err == nil; {
		var page []*rows.Gathered
		page, err = views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) (page []*rows.Gathered, err error) {
			err = rows.Each(v, uid, &rows.Gathered{Seq: from}, &rows.Gathered{Seq: rows.SeqEnd}, func(g *rows.Gathered) bool {
				page = append(page, g)
				return len(page) < background.PageRows
			})
			return page, err
		})
		if len(page) == 0 {
			break
		}
		byStream := map[rows.OutboxStream][]rows.Message{}
		for _, g := range page {
			stream := g.Caller.Stream()
			from = g.Seq + 1
			byStream[stream] = append(byStream[stream], lostChild(&g.Caller, g.ID, "was deleted with its queue"))
		}
		for stream, reports := range byStream {
			err = cmp.Or(err, svc.sendLast(ctx, id, stream, reports))
		}
	}
	return err
}

// sendLast is sendReports for a partition that is being deleted. Two such queues must not wait for each other.
func (svc *Service) sendLast(ctx context.Context, from routing.Partition, to rows.OutboxStream, page []rows.Message) error {
	_, err := svc.sendReports(ctx, from, to, page)
	if err != nil {
		if q, _ := svc.GetRow(ctx, from.Namespace, to.Queue); q.GetDeleting() {
			return nil
		}
	}
	return err
}
