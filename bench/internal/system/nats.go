package system

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nuid"
)

var natsSystem = System{
	Name: "nats", Peer: true, Workers: true, TLS: true, SharedClient: true, Start: startNATS(1),
	Settings: "JetStream work queue in files, sync_interval always; batches are atomic batch publishes; " +
		"workers share a pull consumer, fetch 512 messages ahead in all, and await each ack",
}

var natsCluster = System{
	Name: NATS3, Peer: true, Workers: true, SharedClient: true, Replicated: true, Start: startNATS(3),
	Settings: "three servers, three replicas, clients with all addresses and spread evenly; " + natsSystem.Settings,
}

var natsAtLeader = System{
	Name: NATS3Leader, Peer: true, Workers: true, Replicated: true,
	Settings: "three servers, three replicas, all clients at the stream's leader; " + natsSystem.Settings,
	Start: func(ctx context.Context, env Env) (Server, error) {
		s, err := startNATS(3)(ctx, env)
		if err == nil {
			s.(*natsServer).atLeader = true
		}
		return s, err
	},
}

const (
	natsBatchMax = 1000 // the server's default limit
	natsPull     = 512
	natsConsumer = "workers"
)

func (s *natsServer) Queue(ctx context.Context, name string, shared bool) (Queue, error) {
	q := &natsQueue{server: s, name: name, shared: shared, js: s.clients}
	stream, err := q.js[0].CreateStream(ctx, jetstream.StreamConfig{
		Name: name, Subjects: []string{name}, Retention: jetstream.WorkQueuePolicy, Storage: jetstream.FileStorage,
		Replicas: len(s.addrs), AllowAtomicPublish: true, Discard: jetstream.DiscardNew,
	})
	if err == nil && s.atLeader {
		_, err = fmt.Sscanf(stream.CachedInfo().Cluster.Leader, "n%d", &s.leader)
	}
	return q, err
}

// QueueFor implements WorkloadServer. A stream remembers message IDs for two minutes by default.
func (s *natsServer) QueueFor(ctx context.Context, name string, w Workload) (Queue, error) {
	if w > Unique {
		return nil, errors.New("nats has no full tasks")
	}
	q, err := s.Queue(ctx, name, false)
	if err != nil {
		return nil, err
	}
	q.(*natsQueue).withIDs = w == Unique
	return q, nil
}

type natsQueue struct {
	server  *natsServer
	name    string
	js      []jetstream.JetStream
	shared  bool
	withIDs bool
	adders  atomic.Int64
}

func (q *natsQueue) Adder(context.Context) (Adder, error) {
	js := q.js[int(q.adders.Add(1))%len(q.js)]
	if !q.shared {
		var err error
		if js, err = q.server.connect(); err != nil {
			return nil, err
		}
	}
	return &natsAdder{q: q, conn: js.Conn(), js: js}, nil
}

func (q *natsQueue) Remaining(ctx context.Context) (int64, error) {
	s, err := q.js[0].Stream(ctx, q.name)
	if err != nil {
		return 0, err
	}
	return int64(s.CachedInfo().State.Msgs), nil
}

func (q *natsQueue) Close(ctx context.Context) error { return q.js[0].DeleteStream(ctx, q.name) }

type natsAdder struct {
	q    *natsQueue
	conn *nats.Conn
	js   jetstream.JetStream
}

func (a *natsAdder) Add(ctx context.Context, payload []byte) error {
	var options []jetstream.PublishOpt
	if a.q.withIDs {
		options = append(options, jetstream.WithMsgID(uniqueValue()))
	}
	_, err := a.js.Publish(ctx, a.q.name, payload, options...)
	return err
}

func (a *natsAdder) AddBatch(ctx context.Context, payloads [][]byte) error {
	for len(payloads) > 0 {
		n := min(len(payloads), natsBatchMax)
		if err := a.publishAtomic(ctx, payloads[:n]); err != nil {
			return err
		}
		payloads = payloads[n:]
	}
	return nil
}

// publishAtomic publishes one atomic batch. Only the message that commits it is
// answered with the acknowledgement of all.
func (a *natsAdder) publishAtomic(ctx context.Context, payloads [][]byte) error {
	id := nuid.Next()
	for i, p := range payloads {
		m := &nats.Msg{Subject: a.q.name, Data: p, Header: nats.Header{
			"Nats-Batch-Id":       {id},
			"Nats-Batch-Sequence": {strconv.Itoa(i + 1)},
		}}
		if a.q.withIDs {
			m.Header.Set(jetstream.MsgIDHeader, uniqueValue())
		}
		if i < len(payloads)-1 {
			if err := a.conn.PublishMsg(m); err != nil {
				return err
			}
			continue
		}
		m.Header["Nats-Batch-Commit"] = []string{"1"}
		reply, err := a.conn.RequestMsgWithContext(ctx, m)
		if err != nil {
			return err
		}
		var ack struct {
			Count uint64              `json:"count"`
			Error *jetstream.APIError `json:"error"`
		}
		if err := json.Unmarshal(reply.Data, &ack); err != nil {
			return fmt.Errorf("nats: acknowledgement %q: %w", reply.Data, err)
		}
		if ack.Error != nil {
			return ack.Error
		}
		if int(ack.Count) != len(payloads) {
			return fmt.Errorf("nats: %d of %d acknowledged", ack.Count, len(payloads))
		}
	}
	return nil
}

func (a *natsAdder) Close() error {
	if !a.q.shared {
		a.conn.Close()
	}
	return nil
}

func (q *natsQueue) Work(ctx context.Context, workers, perClient int, handle func([]byte)) (Workers, error) {
	_, err := q.js[0].CreateOrUpdateConsumer(ctx, q.name, jetstream.ConsumerConfig{
		Durable: natsConsumer, AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: 100_000, AckWait: time.Minute,
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	w := &natsWorkers{cancel: cancel, errs: make(chan error, workers)}
	n := clientsFor(workers, perClient, q.shared)
	for i := range n {
		js := q.js[i%len(q.js)]
		if !q.shared {
			if js, err = q.server.connect(); err != nil {
				_ = w.Stop(ctx)
				return nil, err
			}
			w.own = append(w.own, js.Conn())
		}
		consumer, err := js.Consumer(ctx, q.name, natsConsumer)
		if err != nil {
			_ = w.Stop(ctx)
			return nil, err
		}
		// Unbuffered beyond the pull's own buffer: Consume's callback waits for a free worker.
		messages := make(chan jetstream.Msg)
		for range share(workers, n, i) {
			w.wg.Go(func() { w.run(ctx, messages, handle) })
		}
		c, err := consumer.Consume(func(m jetstream.Msg) {
			select {
			case messages <- m:
			case <-ctx.Done():
			}
		}, jetstream.PullMaxMessages(max(natsPull/n, 1)))
		if err != nil {
			_ = w.Stop(ctx)
			return nil, err
		}
		w.consumes = append(w.consumes, c)
	}
	return w, nil
}

type natsWorkers struct {
	wg        sync.WaitGroup
	consumes  []jetstream.ConsumeContext
	own       []*nats.Conn
	cancel    context.CancelFunc
	completed atomic.Int64
	errs      chan error
}

func (w *natsWorkers) run(ctx context.Context, messages <-chan jetstream.Msg, handle func([]byte)) {
	for {
		select {
		case m := <-messages:
			handle(m.Data())
			if err := m.DoubleAck(ctx); err != nil {
				if !errors.Is(err, context.Canceled) {
					w.errs <- err
				}
				return
			}
			w.completed.Add(1)
		case <-ctx.Done():
			return
		}
	}
}

func (w *natsWorkers) Completed(context.Context) (int64, error) {
	select {
	case err := <-w.errs:
		return 0, err
	default:
		return w.completed.Load(), nil
	}
}

func (w *natsWorkers) Stop(context.Context) error {
	for _, c := range w.consumes {
		c.Stop()
	}
	w.cancel()
	w.wg.Wait()
	for _, c := range w.own {
		c.Close()
	}
	return nil
}
