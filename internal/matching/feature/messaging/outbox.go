package messaging

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Service serves all partitions of a node.
type Service struct {
	*background.Node
	to       Receivers
	messages *prometheus.CounterVec
}

// New returns the service of a node.
func New(n *background.Node, to Receivers) *Service {
	return &Service{Node: n, to: to, messages: background.Metric(n, prometheus.NewCounterVec(prometheus.CounterOpts{Name: "switchyard_matching_outbox_messages_total",
		Help: "Messages between partitions by result: delivered, returned (a moved task whose queue is gone), dropped (any other that cannot be delivered)."}, []string{"result"}))}
}

// Receivers apply messages. Each message takes effect in the same write as its receipt; one without a receipt is sent again.
type Receivers struct {
	Tasks func(ctx context.Context, p background.Partition, placement int64, all []Incoming) ([]*Refusal, error)
	Notes func(ctx context.Context, p background.Partition, all []Incoming) error
	// Reports can be applied again, and so need no receipts.
	Reports func(ctx context.Context, p background.Partition, all []rows.Report) error
}

// Incoming is a message with the receipt that the partition has to store together with its effect.
type Incoming struct {
	rows.Message
	Receipt *rows.Receipt
}

// Refusal tells the source why a task was not added.
type Refusal = v1.DeliverMessagesResponse_Refusal

// SpecOf returns the task that a message in a stream of tasks is about.
func SpecOf(m *rows.Message) (*v1.TaskSpec, error) {
	spec := &v1.TaskSpec{}
	_, body := m.Child()
	if err := proto.Unmarshal(body, spec); err != nil {
		return nil, rows.Corrupt("task in the outbox")
	}
	spec.Id = m.ID.String()
	return spec, nil
}

// Await waits up to limit until the outbox has no tasks for a queue, or nothing at all if queue is empty. It
// returns errLater if there still are some.
func Await(ctx context.Context, p background.Partition, queue string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for pause := pace.Doubling(time.Millisecond, background.LastRetry); ; {
		d := &partition.DescribeOutbox{Queue: queue}
		if err := p.Request(d); err != nil || !d.Sending {
			return err
		}
		if !pause.Sleep(ctx) {
			return background.ErrLater
		}
	}
}

// AwaitArrival is Await for a move. If tasks are left, its error says what has become of the last try to send them.
func AwaitArrival(ctx context.Context, p background.Partition, queue string, limit time.Duration) error {
	if err := Await(ctx, p, queue, limit); err != background.ErrLater {
		return err
	}
	why := "it is slow or does not answer"
	for key, value := range background.State[streamErrors](p).Range {
		if stream := key.(rows.OutboxStream); stream.Tasks && stream.Queue == queue {
			if refused, ok := errors.AsType[*refusedTask](value.(error)); ok {
				why = refused.why
				break
			}
			why = "they cannot be delivered: " + reason.From(value.(error)).Message()
		}
	}
	return reason.New(codes.ResourceExhausted, reason.Overloaded, map[string]string{"queue": queue}, "queue %q has not accepted the moved tasks: %s", queue, why)
}

// StoredStreams returns the streams of a partition that have messages or a ticket.
func (svc *Service) StoredStreams(ctx context.Context, id routing.Partition) ([]rows.StoredStream, error) {
	ctx, cancel := context.WithTimeout(ctx, DeliveryTime)
	defer cancel()
	return views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) ([]rows.StoredStream, error) { return rows.Streams(v, uid) })
}

// EachLeftPage calls fn for the notes and reports that a partition without an owner has yet to deliver.
func (svc *Service) EachLeftPage(ctx context.Context, id routing.Partition, fn func(rows.OutboxStream, []rows.Message) error) error {
	streams, err := svc.StoredStreams(ctx, id)
	for _, l := range streams {
		for from := uint64(0); err == nil && !l.Tasks; {
			var page []rows.Message
			page, err = views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) ([]rows.Message, error) {
				return rows.Messages(v, uid, l.OutboxStream, from, background.PageRows, background.PageBytes)
			})
			if err != nil || len(page) == 0 {
				break
			}
			from, err = page[len(page)-1].Number+1, fn(l.OutboxStream, page)
		}
	}
	return err
}
