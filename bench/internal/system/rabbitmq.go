package system

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	amqp "github.com/rabbitmq/amqp091-go"
)

var rabbitSystem = System{
	Name: RabbitMQ, Peer: true, Workers: true, TLS: true, SharedClient: true, SlowStart: true, Start: startRabbitMQ(1),
	Settings: "quorum queue, publisher confirms, schedulers that do not busy-wait; a batch is in flight at once; " +
		"workers prefetch 2,048 in all, and the protocol does not confirm their acks",
}

var rabbitCluster = System{
	Name: RabbitMQ3, Peer: true, Workers: true, SharedClient: true, Replicated: true, SlowStart: true, Start: startRabbitMQ(3),
	Settings: "three nodes, three replicas, clients spread evenly; " + rabbitSystem.Settings,
}

const rabbitPrefetch = 2048 // of all workers together

func (s *rabbitServer) Queue(_ context.Context, name string, shared bool) (Queue, error) {
	ch, err := s.conns[0].Channel()
	if err != nil {
		return nil, err
	}
	_, err = ch.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": len(s.urls)})
	if err != nil {
		return nil, err
	}
	return &rabbitQueue{server: s, name: name, shared: shared, control: ch}, nil
}

type rabbitQueue struct {
	server  *rabbitServer
	name    string
	control *amqp.Channel
	shared  bool
	opened  atomic.Int64
}

// rabbitChannel is a channel, and its connection unless that is shared.
type rabbitChannel struct {
	*amqp.Channel
	own *amqp.Connection
}

func (c rabbitChannel) Close() error {
	if c.own == nil {
		return c.Channel.Close()
	}
	return errors.Join(c.Channel.Close(), c.own.Close())
}

func (q *rabbitQueue) channel() (c rabbitChannel, err error) {
	conn := q.server.conns[int(q.opened.Add(1))%len(q.server.conns)]
	if !q.shared {
		if conn, err = q.server.connect(); err != nil {
			return c, err
		}
		c.own = conn
	}
	c.Channel, err = conn.Channel()
	return c, err
}

func (q *rabbitQueue) Adder(context.Context) (Adder, error) {
	ch, err := q.channel()
	if err != nil {
		return nil, err
	}
	return &rabbitAdder{ch: ch, queue: q.name}, ch.Confirm(false)
}

// Remaining does not see messages that a worker holds; they are ready again when
// the workers stopped.
func (q *rabbitQueue) Remaining(context.Context) (int64, error) {
	info, err := q.control.QueueDeclarePassive(q.name, true, false, false, false, nil)
	return int64(info.Messages), err
}

func (q *rabbitQueue) Close(context.Context) error {
	_, err := q.control.QueueDelete(q.name, false, false, false)
	return errors.Join(err, q.control.Close())
}

type rabbitAdder struct {
	ch    rabbitChannel
	queue string
}

func (a *rabbitAdder) publish(ctx context.Context, payload []byte) (*amqp.DeferredConfirmation, error) {
	return a.ch.PublishWithDeferredConfirmWithContext(ctx, "", a.queue, true, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: payload})
}

func confirmed(ctx context.Context, c *amqp.DeferredConfirmation) error {
	ok, err := c.WaitContext(ctx)
	if err == nil && !ok {
		err = errors.New("rabbitmq: a publish was refused")
	}
	return err
}

func (a *rabbitAdder) Add(ctx context.Context, payload []byte) error {
	c, err := a.publish(ctx, payload)
	if err != nil {
		return err
	}
	return confirmed(ctx, c)
}

func (a *rabbitAdder) AddBatch(ctx context.Context, payloads [][]byte) error {
	confirmations := make([]*amqp.DeferredConfirmation, len(payloads))
	for i, p := range payloads {
		c, err := a.publish(ctx, p)
		if err != nil {
			return err
		}
		confirmations[i] = c
	}
	for _, c := range confirmations {
		if err := confirmed(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

func (a *rabbitAdder) Close() error { return a.ch.Close() }

func (q *rabbitQueue) Work(_ context.Context, workers, perClient int, handle func([]byte)) (Workers, error) {
	w := &rabbitWorkers{errs: make(chan error, workers)}
	n := clientsFor(workers, perClient, q.shared)
	for i := range n {
		ch, err := q.channel()
		if err == nil {
			w.channels = append(w.channels, ch)
			err = ch.Qos(max(rabbitPrefetch/n, 1), 0, false)
		}
		var deliveries <-chan amqp.Delivery
		if err == nil {
			deliveries, err = ch.Consume(q.name, fmt.Sprintf("worker-%d", i), false, false, false, false, nil)
		}
		if err != nil {
			_ = w.Stop(context.Background())
			return nil, err
		}
		for range share(workers, n, i) {
			w.wg.Go(func() {
				for d := range deliveries {
					if w.stopping.Load() {
						continue
					}
					handle(d.Body)
					if err := d.Ack(false); err != nil {
						if !w.stopping.Load() {
							w.errs <- err
						}
						return
					}
					w.acked.Add(1)
				}
			})
		}
	}
	return w, nil
}

type rabbitWorkers struct {
	wg       sync.WaitGroup
	channels []rabbitChannel
	stopping atomic.Bool
	acked    atomic.Int64
	errs     chan error
}

// Completed counts acks that were sent.
func (w *rabbitWorkers) Completed(context.Context) (int64, error) {
	select {
	case err := <-w.errs:
		return 0, err
	default:
		return w.acked.Load(), nil
	}
}

func (w *rabbitWorkers) Stop(context.Context) error {
	w.stopping.Store(true)
	var all error
	for _, ch := range w.channels {
		all = errors.Join(all, ch.Close())
	}
	w.wg.Wait()
	return all
}
