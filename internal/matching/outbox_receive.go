package matching

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/delivery"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// The destination's side of package delivery; outbox_send.go has the source's.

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
	// mover is the queue that has last moved tasks here, at movedAt on the monotonic clock. It tells an explanation whose
	// operations to read. The move sources in the queue's row cannot: they never expire, so every call of an autoscaler would
	// read the operations of up to 100 queues.
	mover   string
	movedAt int64
}

// moverTime is for how long after its last task a queue counts as moving tasks here. A slow operation has to reach only one
// partition of a queue in that time.
const moverTime = int64(time.Minute)

// movers returns the queue that has lately moved tasks here, if there is one.
func (in *inbox) movers(now int64) []string {
	in.Lock()
	defer in.Unlock()
	if in.mover == "" || now-in.movedAt > moverTime {
		return nil
	}
	return []string{in.mover}
}

func (in *inbox) with(fn func(delivery.Receiver)) {
	in.Lock()
	defer in.Unlock()
	if in.receiver == nil {
		in.receiver = delivery.Receiver{}
	}
	fn(in.receiver)
}

// incoming is a message with the receipt that the partition has to store together with its effect.
type incoming struct {
	rows.Message
	Receipt *rows.Receipt
}

type refusal = v1.DeliverMessagesResponse_Refusal

var errReceiving = reason.New(codes.Unavailable, reason.NotReady, nil, "the messages are still being applied; retry")

// DeliverMessages implements v1.MatchingServiceServer.
func (e *Engine) DeliverMessages(ctx context.Context, req *v1.DeliverMessagesRequest) (*v1.DeliverMessagesResponse, error) {
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition()}
	if err := checkNumber(id.Number); err != nil {
		return nil, err
	}
	resp := &v1.DeliverMessagesResponse{}
	applied := func(v *storage.View, uid uint64) ([]uint64, error) { return rows.Applied(v, uid, req.GetTicket()) }
	// If the ticket is from another owner, loading the partition has fenced that one.
	err := e.retryUnloaded(ctx, id, false, func(o *runner) (err error) {
		if req.GetTicket() == 0 {
			resp.Ticket = max(rand.Uint64(), 1)
			o.inbox.with(func(d delivery.Receiver) { d.Issue(delivery.Ticket(resp.GetTicket())) })
			return nil
		}
		if resp.Refusals, err = e.useTicket(ctx, o, req); err != nil {
			return err
		}
		// This fails if a write with receipts has failed, which may yet arrive.
		if err := o.request(&partition.Barrier{}); err != nil {
			return err
		}
		resp.Applied, err = viewOwned(ctx, e, o, func(v *storage.View) ([]uint64, error) { return applied(v, o.uid) })
		return e.StoreError(err)
	})
	if err == errDeleting {
		// The queue's other partitions cannot be deleted while they have notes for one that already is.
		if _, ok, unread := e.StoredMeta(ctx, id); unread == nil && !ok {
			err = nil
		}
	} else if noSuchPartition(err, id) {
		// A partition that its queue has given up keeps its rows while a source may ask for them; see owesReceipts.
		resp.Applied, err = viewStored(ctx, e, id, applied)
	}
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// useTicket applies the messages of a request if it is the first with its ticket.
func (e *Engine) useTicket(ctx context.Context, o *runner, req *v1.DeliverMessagesRequest) ([]*refusal, error) {
	ticket := delivery.Ticket(req.GetTicket())
	var verdict delivery.Verdict
	o.inbox.with(func(d delivery.Receiver) { verdict = d.Present(ticket) })
	switch verdict {
	case delivery.Busy:
		return nil, errReceiving
	case delivery.Report:
		return nil, nil
	}
	// The ticket must stay busy until the partition has answered every request, even if the source has stopped waiting.
	var refusals []*refusal
	done := make(chan error, 1)
	e.background(func(context.Context) {
		ctx, cancel := context.WithTimeout(o.forwards, receiveTime)
		defer cancel()
		err := e.Guarded(func() (err error) {
			refusals, err = e.receive(ctx, o, req)
			return err
		})
		if ctx.Err() != nil {
			o.stop() // A request may still be waiting there. Only the next owner can tell what became of it.
		}
		o.inbox.with(func(d delivery.Receiver) { d.Finish(ticket) })
		done <- err
	})
	select {
	case err := <-done:
		return refusals, err
	case <-o.exited:
		return nil, errUnloaded
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// receive hands messages to the feature that they belong to. Those that get no receipt are sent again.
func (e *Engine) receive(ctx context.Context, o *runner, req *v1.DeliverMessagesRequest) ([]*refusal, error) {
	source := routing.Root(req.GetNamespace(), req.GetSourceQueue()).Sibling(req.GetSourcePartition())
	var all []incoming
	for _, m := range req.GetMessages() {
		decoded, err := rows.DecodeMessage(m.GetNumber(), m.GetRow())
		if err != nil {
			return nil, err
		}
		all = append(all, incoming{decoded, &rows.Receipt{Source: source, Ticket: req.GetTicket(), Number: m.GetNumber()}})
	}
	if len(all) == 0 {
		return nil, nil
	}
	if slices.ContainsFunc(all, func(m incoming) bool { return m.Kind == rows.MessageMove }) {
		o.inbox.with(func(delivery.Receiver) { o.inbox.mover, o.inbox.movedAt = source.Queue, e.monotonic() })
	}
	// A lane has either tasks or notes.
	switch all[0].Kind {
	case rows.MessageAdd, rows.MessageMove, rows.MessageReturn:
		return e.receiveTasks(ctx, o, req.GetPlacement(), all)
	case rows.MessageNote:
		return nil, o.receiveNotes(ctx, all)
	}
	return nil, rows.Corrupt("kind of message")
}

// receiveTasks adds the tasks that belong in this partition. It passes none on, because the source has to know where
// to ask for their receipts.
func (e *Engine) receiveTasks(ctx context.Context, o *runner, placement int64, all []incoming) (refusals []*refusal, err error) {
	if e.router.NoRoom(o.bucket) {
		return nil, queues.ErrNoRoom(o.id.Queue)
	}
	if err := e.learnPlacement(ctx, o, placement); err != nil {
		return nil, err
	}
	now, ttl := e.now(), o.settings.Load().TimeToLive
	var specs []*v1.TaskSpec
	var arrivals []*partition.Arrival
	for _, m := range all {
		spec, err := specOfMessage(&m.Message)
		if err != nil {
			return nil, err
		}
		if late := neverStarted([]*v1.TaskSpec{spec}, now, ttl); late != nil {
			refusals = append(refusals, &refusal{Number: m.Number, Error: late[0].GetError()})
			continue
		}
		specs, arrivals = append(specs, spec), append(arrivals, arrivalOf(m, spec, now))
	}
	a := &partition.Add{}
	expect(a)
	if err := e.encodeItems(a, specs, now, ttl); err != nil {
		return nil, err
	}
	for i := range a.Items {
		a.Items[i].Arrival = arrivals[i]
	}
	away, err := e.addHere(ctx, o, o.homes.Load(), a, false)
	if err != nil {
		return nil, err
	}
	// A refusal that names a partition tells the source where to send the task instead.
	for home, indices := range away {
		for _, i := range indices {
			refusals = append(refusals, &refusal{Number: arrivals[i].Receipt.Number, Partition: &home})
		}
	}
	// A task that is TooEarly needs no refusal: it has no receipt, so the source sends it again.
	for i := range a.Items {
		if a.Items[i].Result == partition.Full {
			refusals = append(refusals, &refusal{Number: arrivals[i].Receipt.Number, Error: o.queueFull()})
		}
		if a.Items[i].Result == partition.AlreadyAdded {
			refusals = append(refusals, &refusal{Number: arrivals[i].Receipt.Number, IdTaken: true})
		}
	}
	return refusals, nil
}

// sweepReceipts is a round of the job that deletes receipts. The destination finds out by itself which ones it
// may delete, since a source that is dropped could no longer tell it.
func (o *runner) sweepReceipts(ctx context.Context, _ *uint64) (idle bool, err error) {
	if !pace.Sleep(ctx, receiptPause) {
		return false, ctx.Err()
	}
	owed, err := o.engine.owesReceipts(ctx, o.id, func(settled []rows.Receipt) error {
		return o.request(&partition.ForgetReceipts{Receipts: settled})
	})
	return !owed, err
}

// owesReceipts reports whether a source may still ask a partition for receipts. If forget is not nil, it is called with
// all others.
func (e *Engine) owesReceipts(ctx context.Context, id routing.Partition, forget func([]rows.Receipt) error) (owed bool, err error) {
	unreachable := map[routing.Partition]bool{}
	for after := (rows.Receipt{}); ; {
		page, err := viewStored(ctx, e, id, func(v *storage.View, uid uint64) ([]rows.Receipt, error) {
			return rows.Receipts(v, uid, after, receiptRows)
		})
		if err != nil || len(page) == 0 {
			return owed, err
		}
		after = page[len(page)-1]
		// A source stores its ticket before any receipt is written. So it must be read after the receipts, for each page.
		lanes := map[routing.Partition][]rows.StoredLane{}
		page = slices.DeleteFunc(page, func(r rows.Receipt) bool {
			if _, ok := lanes[r.Source]; !ok && !unreachable[r.Source] {
				lanes[r.Source], err = e.storedLanes(ctx, r.Source)
				unreachable[r.Source] = err != nil
			}
			keep := unreachable[r.Source] || slices.ContainsFunc(lanes[r.Source], func(l rows.StoredLane) bool { return l.Ticket == r.Ticket })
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

func (e *Engine) storedLanes(ctx context.Context, id routing.Partition) ([]rows.StoredLane, error) {
	ctx, cancel := context.WithTimeout(ctx, deliveryTime)
	defer cancel()
	return viewStored(ctx, e, id, func(v *storage.View, uid uint64) ([]rows.StoredLane, error) { return rows.Lanes(v, uid) })
}
