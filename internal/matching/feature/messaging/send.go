package messaging

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/messaging/delivery"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/activity"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// DeliveryTime bounds a call to a destination, and with it how long one that hangs can occupy a page. See also withAdaptiveTimeout.
const DeliveryTime = 5 * time.Second

// relay empties one stream of an outbox.
type relay struct {
	background.Partition
	svc    *Service
	stream rows.OutboxStream
	sender *delivery.Sender // nil until the stored ticket has been read
	extra  time.Duration    // see withAdaptiveTimeout
}

// streamErrors has the error of each rows.OutboxStream of a partition whose last round has failed.
type streamErrors struct{ sync.Map }

// Relay returns the job that empties a stream.
func (svc *Service) Relay(p background.Partition, stream rows.OutboxStream) background.Round {
	return (&relay{Partition: p, svc: svc, stream: stream}).round
}

// withAdaptiveTimeout returns the context for work on messages, and allows more time the longer the last such work took. A retry
// starts over, and only an answer can say that a task belongs elsewhere. So with a fixed limit, a slow destination would
// block its stream for good.
func (c *relay) withAdaptiveTimeout(ctx context.Context) (_ context.Context, done func()) {
	start, limit := time.Now(), DeliveryTime+c.extra
	ctx, cancel := context.WithTimeout(ctx, limit)
	return ctx, func() {
		cancel()
		c.extra = min(2*time.Since(start), receiveTime)
	}
}

func (c *relay) round(ctx context.Context, from *uint64) (idle bool, err error) {
	defer func() {
		if err == nil || err == background.ErrLater {
			background.State[streamErrors](c).Delete(c.stream)
		} else {
			background.State[streamErrors](c).Store(c.stream, err)
		}
	}()
	if err := c.resume(ctx); err != nil {
		return false, err
	}
	some, err := background.View(ctx, c.Partition, func(v *storage.View) (bool, error) {
		return rows.HasMessages(v, c.UID(), c.stream, *from, math.MaxUint64)
	})
	if err != nil || !some {
		return true, err
	}
	handle := c.sort
	if c.stream.Partition != rows.Unsorted {
		// This comes before the page is read, so that a destination that is down takes no memory from the others.
		resp, err := c.call(ctx, &v1.DeliverMessagesRequest{})
		if err != nil {
			return false, err
		}
		if handle = c.turnBack; resp.GetTicket() != 0 {
			c.sender.Granted(delivery.Ticket(resp.GetTicket()))
			handle = c.send
		}
	}
	return false, c.svc.WithPage(ctx, func() error {
		page, err := background.View(ctx, c.Partition, func(v *storage.View) ([]rows.Message, error) {
			return rows.Messages(v, c.UID(), c.stream, *from, background.PageRows, background.PageBytes)
		})
		if err != nil || len(page) == 0 {
			return err
		}
		*from = page[0].Number
		withdrawn, err := c.withdrawnHandlers(ctx, page)
		if err != nil {
			return err
		}
		if len(withdrawn) > 0 {
			return c.update(&partition.UpdateStream{Done: withdrawn})
		}
		return handle(ctx, page)
	})
}

// resume finishes a delivery whose outcome is unknown. Until then, no message may leave the stream in any other way.
func (c *relay) resume(ctx context.Context) error {
	if c.sender == nil {
		streams, err := background.View(ctx, c.Partition, func(v *storage.View) ([]rows.StoredStream, error) { return rows.Streams(v, c.UID()) })
		if err != nil {
			return err
		}
		c.sender = &delivery.Sender{}
		for _, l := range streams {
			if l.OutboxStream == c.stream {
				*c.sender = delivery.Resume(delivery.Ticket(l.Ticket))
			}
		}
	}
	// A round that succeeds leaves no step unfinished.
	if c.sender.Failed(); c.sender.Step != delivery.Inquire {
		return nil
	}
	return c.deliver(ctx, &v1.DeliverMessagesRequest{}, nil)
}

func (c *relay) call(ctx context.Context, req *v1.DeliverMessagesRequest) (*v1.DeliverMessagesResponse, error) {
	var done func()
	if len(req.GetMessages()) > 0 {
		ctx, done = c.withAdaptiveTimeout(ctx)
	} else {
		ctx, done = context.WithTimeout(ctx, DeliveryTime)
	}
	defer done()
	req.Namespace, req.Queue, req.Partition = c.ID().Namespace, c.stream.Queue, c.stream.Partition
	req.SourceQueue, req.SourcePartition = c.ID().Queue, c.ID().Number
	peer, _, err := c.svc.Peers.Owner(routing.Root(c.ID().Namespace, c.stream.Queue).Sibling(c.stream.Partition))
	if err != nil {
		return nil, err
	}
	return peer.DeliverMessages(ctx, req)
}

// send delivers the first messages of the stream with a new ticket.
func (c *relay) send(ctx context.Context, page []rows.Message) error {
	if hasKind(page, rows.MessageReport) {
		return c.report(ctx, page)
	}
	if i := slices.IndexFunc(page, isOrder); i == 0 {
		return c.carryOut(ctx, page)
	} else if i > 0 {
		page = page[:i]
	}
	req := &v1.DeliverMessagesRequest{}
	if c.stream.Tasks {
		// Without the version, two partitions that disagree about the placement would send a task back and forth.
		q, err := c.svc.GetRow(ctx, c.ID().Namespace, c.stream.Queue)
		if err != nil {
			return err
		}
		req.Placement = queuerow.PlacementVersion(q)
	}
	for i := range page {
		req.Messages = append(req.Messages, &v1.DeliverMessagesRequest_Message{Number: page[i].Number, Row: page[i].Append(nil)})
	}
	if err := c.update(&partition.UpdateStream{Ticket: uint64(c.sender.Ticket)}); err != nil {
		return err
	}
	c.sender.Done()
	return c.deliver(ctx, req, page)
}

// deliver presents the stored ticket, and acts on the answer.
func (c *relay) deliver(ctx context.Context, req *v1.DeliverMessagesRequest, page []rows.Message) error {
	req.Ticket = uint64(c.sender.Ticket)
	resp, err := c.call(ctx, req)
	if err != nil {
		return err
	}
	c.sender.Done()
	u := &partition.UpdateStream{Done: resp.GetApplied()}
	var refused error
	for _, r := range resp.GetRefusals() {
		i := slices.IndexFunc(page, func(m rows.Message) bool { return m.Number == r.GetNumber() })
		if i >= 0 && !slices.Contains(resp.GetApplied(), r.GetNumber()) {
			refused = cmp.Or(refused, c.refused(u, page[i], r))
		}
	}
	if err := c.update(u); err != nil {
		return err
	}
	c.sender.Done()
	c.svc.messages.WithLabelValues("delivered").Add(float64(len(resp.GetApplied())))
	if len(page) > 0 && len(u.Done)+len(u.Divert) == 0 {
		return cmp.Or(refused, background.ErrLater)
	}
	return nil
}

// refused decides what becomes of a task that was not added. It returns an error if the task has to wait.
func (c *relay) refused(u *partition.UpdateStream, m rows.Message, r *v1.DeliverMessagesResponse_Refusal) error {
	switch {
	case r.Partition != nil:
		u.Divert = append(u.Divert, partition.Diverted{To: c.streamTo(r.GetPartition()), Message: m})
	case r.GetIdTaken() && isNew(m):
		u.Done = append(u.Done, m.Number)
	case r.GetIdTaken():
		// Ids are unique only within a queue. The other task may never end, and this one must not be lost.
		m.ID = routing.NewTaskID(c.svc.Now())
		// It keeps its place in this stream, where the later tasks of its key have stayed too. If its home depends on its
		// id, the destination names the new one.
		u.Divert = append(u.Divert, partition.Diverted{To: c.stream, Message: m})
	case isNew(m) && r.GetError().GetReason() == reason.InvalidTime:
		c.discard(u, m, r.GetError().GetMessage())
	default:
		if m.Kind == rows.MessageAdd { // Only schedules send these.
			c.svc.Activity.Scheduled(background.QueueOf(c.ID()), activity.Postponed, 1)
		}
		return &refusedTask{c.stream.Queue, m.ID, r.GetError().GetMessage()}
	}
	return nil
}

// isNew reports whether a message adds a task that can have no twin but itself.
func isNew(m rows.Message) bool { return m.Kind == rows.MessageAdd || m.Kind == rows.MessageChild }

// refusedTask is the error of a destination that has answered, and does not take a task.
type refusedTask struct {
	queue string
	id    routing.TaskID
	why   string
}

func (r *refusedTask) Error() string {
	return fmt.Sprintf("queue %q refuses task %s: %s", r.queue, r.id, r.why)
}

func (c *relay) streamTo(number int32) rows.OutboxStream {
	l := c.stream
	l.Partition = number
	return l
}

func (c *relay) update(u *partition.UpdateStream) error {
	u.Stream = c.stream
	return c.Request(u)
}

func (c *relay) discard(u *partition.UpdateStream, m rows.Message, why string) {
	if caller, _ := m.Child(); caller != nil {
		lost := lostChild(caller, m.ID, "could not be added: "+why)
		lost.Number = m.Number
		u.Divert = append(u.Divert, partition.Diverted{To: caller.Stream(), Message: lost})
	} else {
		u.Done = append(u.Done, m.Number)
	}
	c.svc.messages.WithLabelValues("dropped").Inc()
	if isNew(m) {
		c.svc.Log.Warn("a task cannot be added and is dropped", "partition", c.ID().String(), "queue", c.stream.Queue, "task", m.ID.String(), "cause", why)
	}
}

// sort puts tasks into the streams of their homes.
func (c *relay) sort(ctx context.Context, page []rows.Message) error {
	if hasKind(page, rows.MessageFailure) {
		return c.addressHandlers(page)
	}
	q, err := c.svc.GetRow(ctx, c.ID().Namespace, c.stream.Queue)
	switch {
	case reason.Of(err) == reason.QueueNotFound && page[0].Kind == rows.MessageHandler:
		_, err = c.svc.CreateOnUse(ctx, c.ID().Namespace, c.stream.Queue)
		return err
	case reason.Of(err) == reason.QueueNotFound && c.stream.Queue != c.ID().Queue:
		return c.turnBack(ctx, page)
	case err != nil:
		return err
	case q.GetDeleting():
		return background.ErrDeleting // The deletion may still be called off.
	}
	placement := queuerow.PlacementOf(q)
	u := &partition.UpdateStream{}
	for _, m := range page {
		spec, err := SpecOf(&m)
		if err != nil {
			return err
		}
		home := placement.Home(m.ID)
		if key := keyhome.Of(spec.GetKey(), spec.GetUnique().GetValue()); key != "" {
			home = keyhome.Home(key, queuerow.CountsOf(q).GetWrite())
		}
		u.Divert = append(u.Divert, partition.Diverted{To: c.streamTo(home), Message: m})
	}
	return c.update(u)
}

// turnBack handles messages whose destination does not exist.
func (c *relay) turnBack(_ context.Context, page []rows.Message) error {
	u := &partition.UpdateStream{}
	for _, m := range page {
		var to rows.OutboxStream
		switch {
		case c.stream.Tasks && c.stream.Partition != rows.Unsorted:
			to = rows.TaskStream(c.stream.Queue) // Perhaps only the partition is gone.
		case m.Kind == rows.MessageHandler:
			continue // It creates its queue once it is first in the stream.
		case m.Kind == rows.MessageMove:
			body, err := turnedBack(&m, c.stream.Queue)
			if err != nil {
				return err
			}
			m.Kind, m.Body, to = rows.MessageReturn, body, rows.TaskStream(c.ID().Queue)
			c.svc.messages.WithLabelValues("returned").Inc()
		default:
			c.discard(u, m, "the queue does not exist")
			continue
		}
		u.Divert = append(u.Divert, partition.Diverted{To: to, Message: m})
	}
	return c.update(u)
}

// turnedBack returns the body of a message whose task comes back dead, because the queue that it was sent to is gone.
func turnedBack(m *rows.Message, queue string) ([]byte, error) {
	s, err := SpecOf(m)
	if err != nil || s.GetHeaders() == nil { // convert.MovedSpec always sets some.
		return m.Body, err
	}
	// Nobody has asked for the move of a dead letter, so the error of its death remains the reason why it is dead.
	h := s.GetHeaders()
	if _, letter := rows.DecodeDeath(func(name string) string { return h[name] }, m.Cause); !letter {
		why := fmt.Sprintf("queue %q was deleted while the task was being moved there", queue)
		if last := h[api.HeaderLastError]; last != "" {
			why += "\nits error before that: " + last
		}
		h[api.HeaderLastError] = why
		m.Cause = rows.Cause{Handler: m.Cause.Handler}
		delete(h, api.HeaderErrorType)
	}
	delete(s.Headers, api.HeaderDeadLetter)
	s.Id, s.Unique = "", nil // The message has the ID, and the value was that of the other queue.
	return proto.Marshal(s)
}
