package messaging

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/messaging/delivery"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// receiveTime bounds the work on the messages of one delivery.
	receiveTime = time.Minute
	// receiptPause is the time between two sweeps of receipts, and receiptRows how many a sweep reads at a time.
	receiptPause = time.Second
	receiptRows  = 4096
)

// inbox has the tickets that a runner has issued.
type inbox struct {
	sync.Mutex
	receiver delivery.Receiver
}

func (in *inbox) with(fn func(delivery.Receiver)) {
	in.Lock()
	defer in.Unlock()
	if in.receiver == nil {
		in.receiver = delivery.Receiver{}
	}
	fn(in.receiver)
}

// ErrReceiving makes the source ask again.
var ErrReceiving = reason.New(codes.Unavailable, reason.NotReady, nil, "the messages are still being applied; retry")

func (svc *Service) DeliverMessages(ctx context.Context, req *v1.DeliverMessagesRequest) (*v1.DeliverMessagesResponse, error) {
	id, err := background.Addressed(req)
	if err != nil {
		return nil, err
	}
	resp := &v1.DeliverMessagesResponse{}
	applied := func(v *storage.View, uid uint64) ([]uint64, error) { return rows.Applied(v, uid, req.GetTicket()) }
	// If the ticket is from another owner, loading the partition has fenced that one.
	err = svc.With(ctx, id, func(p background.Partition) (err error) {
		if req.GetTicket() == 0 && len(req.GetMessages()) > 0 {
			return svc.receiveReports(ctx, p, req)
		}
		if req.GetTicket() == 0 {
			resp.Ticket = max(rand.Uint64(), 1)
			background.State[inbox](p).with(func(d delivery.Receiver) { d.Issue(delivery.Ticket(resp.GetTicket())) })
			return nil
		}
		if resp.Refusals, err = svc.useTicket(ctx, p, req); err != nil {
			return err
		}
		// This fails if a write with receipts has failed, which may yet arrive.
		if err := p.Request(&partition.Barrier{}); err != nil {
			return err
		}
		resp.Applied, err = background.View(ctx, p, func(v *storage.View) ([]uint64, error) { return applied(v, p.UID()) })
		return svc.StoreError(err)
	})
	if err == background.ErrDeleting {
		// The queue's other partitions cannot be deleted while they have notes for one that already is.
		if _, ok, unread := svc.StoredMeta(ctx, id); unread == nil && !ok {
			err = nil
		}
	} else if background.NoSuchPartition(err, id) {
		// A partition that its queue has given up keeps its rows while a source may ask for them; see owesReceipts.
		resp.Applied, err = views.Stored(ctx, svc.Queues, id, applied)
	}
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// useTicket applies the messages of a request if it is the first with its ticket.
func (svc *Service) useTicket(ctx context.Context, p background.Partition, req *v1.DeliverMessagesRequest) ([]*Refusal, error) {
	ticket := delivery.Ticket(req.GetTicket())
	var verdict delivery.Verdict
	background.State[inbox](p).with(func(d delivery.Receiver) { verdict = d.Present(ticket) })
	switch verdict {
	case delivery.Busy:
		return nil, ErrReceiving
	case delivery.Report:
		return nil, nil
	}
	// The ticket must stay busy until the partition has answered every request, even if the source has stopped waiting.
	var refusals []*Refusal
	done := make(chan error, 1)
	svc.Background(func(context.Context) {
		ctx, cancel := context.WithTimeout(p.Alive(), receiveTime)
		defer cancel()
		err := svc.Guarded(func() (err error) {
			refusals, err = svc.receive(ctx, p, req)
			return err
		})
		if ctx.Err() != nil {
			p.Stop() // A request may still be waiting there. Only the next owner can tell what became of it.
		}
		background.State[inbox](p).with(func(d delivery.Receiver) { d.Finish(ticket) })
		done <- err
	})
	select {
	case err := <-done:
		return refusals, err
	case <-p.Alive().Done():
		return nil, background.ErrUnloaded
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// receive hands messages to the feature that they belong to. Those that get no receipt are sent again.
func (svc *Service) receive(ctx context.Context, p background.Partition, req *v1.DeliverMessagesRequest) ([]*Refusal, error) {
	source := routing.Root(req.GetNamespace(), req.GetSourceQueue()).Sibling(req.GetSourcePartition())
	var all []Incoming
	for _, m := range req.GetMessages() {
		decoded, err := rows.DecodeMessage(m.GetNumber(), m.GetRow())
		if err != nil {
			return nil, err
		}
		all = append(all, Incoming{decoded, &rows.Receipt{Source: source, Ticket: req.GetTicket(), Number: m.GetNumber()}})
	}
	if len(all) == 0 {
		return nil, nil
	}
	// A stream has either tasks or notes.
	switch all[0].Kind {
	case rows.MessageAdd, rows.MessageMove, rows.MessageReturn, rows.MessageHandler, rows.MessageChild:
		return svc.to.Tasks(ctx, p, req.GetPlacement(), all)
	case rows.MessageNote:
		return nil, svc.to.Notes(ctx, p, all)
	}
	return nil, rows.Corrupt("kind of message")
}

// SweepReceipts is a round of the job that deletes receipts. The destination finds out by itself which ones it
// may delete, since a source that is dropped could no longer tell it.
func (svc *Service) SweepReceipts(ctx context.Context, p background.Partition) (idle bool, err error) {
	if !pace.Sleep(ctx, receiptPause) {
		return false, ctx.Err()
	}
	owed, err := svc.OwesReceipts(ctx, p.ID(), func(settled []rows.Receipt) error {
		return p.Request(&partition.ForgetReceipts{Receipts: settled})
	})
	return !owed, err
}

// AwaitSources waits until no source needs the receipts of a partition any more, but no longer than limit. A source that finds
// them gone takes its messages for undelivered.
func (svc *Service) AwaitSources(ctx context.Context, id routing.Partition, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for pause := pace.Doubling(time.Millisecond, background.LastRetry); ; {
		owed, err := svc.OwesReceipts(ctx, id, nil)
		if err == nil && !owed || !pause.Sleep(ctx) {
			return
		}
	}
}

// OwesReceipts reports whether a source may still ask a partition for receipts. If forget is not nil, it is called with
// all others.
func (svc *Service) OwesReceipts(ctx context.Context, id routing.Partition, forget func([]rows.Receipt) error) (owed bool, err error) {
	unreachable := map[routing.Partition]bool{}
	for after := (rows.Receipt{}); ; {
		page, err := views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) ([]rows.Receipt, error) {
			return rows.Receipts(v, uid, after, receiptRows)
		})
		if err != nil || len(page) == 0 {
			return owed, err
		}
		after = page[len(page)-1]
		// A source stores its ticket before any receipt is written. So it must be read after the receipts, for each page.
		streams := map[routing.Partition][]rows.StoredStream{}
		page = slices.DeleteFunc(page, func(r rows.Receipt) bool {
			if _, ok := streams[r.Source]; !ok && !unreachable[r.Source] {
				streams[r.Source], err = svc.StoredStreams(ctx, r.Source)
				unreachable[r.Source] = err != nil
			}
			keep := unreachable[r.Source] || slices.ContainsFunc(streams[r.Source], func(l rows.StoredStream) bool { return l.Ticket == r.Ticket })
			owed = owed || keep
			return keep
		})
		if forget != nil {
			if err := forget(page); err != nil {
				return owed, err
			}
		}
	}
}
