package system

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	amqp "github.com/rabbitmq/amqp091-go"
)

var rabbitSystem = System{
	Name: RabbitMQ, Peer: true, Workers: true, TLS: true, SharedClient: true, SlowStart: true, Start: startRabbitMQ,
	Settings: "quorum queue, publisher confirms, schedulers that do not busy-wait; a batch is in flight at once; " +
		"workers prefetch 2,048 in all, and the protocol does not confirm their acks",
}

const rabbitPrefetch = 2048 // of all workers together

func startRabbitMQ(ctx context.Context, env Env) (Server, error) {
	bin := filepath.Join(env.Programs.Dir, "conda", "bin")
	ports, err := freePorts(3)
	if err != nil {
		return nil, err
	}
	config := filepath.Join(env.Dir, "rabbitmq.conf")
	url := "amqp://guest:guest@" + loopback(ports[0]) + "/"
	lines := []string{"log.file.level = error", "log.console = false", "disk_free_limit.absolute = 50MB"}
	if env.TLS == nil {
		lines = append(lines, "listeners.tcp.1 = "+loopback(ports[0]))
	} else {
		url = strings.Replace(url, "amqp", "amqps", 1)
		lines = append(lines, "listeners.tcp = none", "listeners.ssl.1 = "+loopback(ports[0]), "ssl_options.verify = verify_none",
			"ssl_options.certfile = "+env.TLS.Cert, "ssl_options.keyfile = "+env.TLS.Key)
	}
	if err := os.WriteFile(config, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		return nil, err
	}
	advanced := filepath.Join(env.Dir, "advanced.config")
	terms := "[]."
	if env.Durability == Relaxed {
		terms = "[{ra, [{wal_sync_method, none}]}]."
	}
	if err := os.WriteFile(advanced, []byte(terms+"\n"), 0o644); err != nil {
		return nil, err
	}
	environ := []string{
		"PATH=" + bin + string(filepath.ListSeparator) + os.Getenv("PATH"),
		"HOME=" + env.Dir,
		"RABBITMQ_NODENAME=bench@localhost",
		"RABBITMQ_BASE=" + env.Dir,
		"RABBITMQ_MNESIA_BASE=" + filepath.Join(env.Dir, "mnesia"),
		"RABBITMQ_LOG_BASE=" + filepath.Join(env.Dir, "log"),
		"RABBITMQ_CONFIG_FILE=" + config,
		"RABBITMQ_ADVANCED_CONFIG_FILE=" + advanced,
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + filepath.Join(env.Dir, "plugins"),
		"RABBITMQ_CONF_ENV_FILE=" + filepath.Join(env.Dir, "none"),
		"RABBITMQ_PID_FILE=" + filepath.Join(env.Dir, "pid"),
		"RABBITMQ_DIST_PORT=" + strconv.Itoa(ports[1]),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=+sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}",
		"ERL_EPMD_PORT=" + strconv.Itoa(ports[2]),
		"ERL_EPMD_ADDRESS=127.0.0.1",
	}
	// The server would start Erlang's port mapper as a daemon, which outlives it.
	epmd, err := startProcess(Env{Dir: env.Dir}, nil, environ, filepath.Join(bin, "epmd"))
	if err != nil {
		return nil, err
	}
	p, err := startProcess(env, nil, environ, filepath.Join(bin, "..", "lib", "rabbitmq", "sbin", "rabbitmq-server"))
	if err != nil {
		return nil, errors.Join(err, epmd.kill())
	}
	s := &rabbitServer{process: p, epmd: epmd, url: url, cert: env.TLS}
	err = p.waitFor(ctx, func(context.Context) error {
		for len(s.conns) < sharedClients {
			c, err := s.connect()
			if err != nil {
				return err
			}
			s.conns = append(s.conns, c)
		}
		return nil
	})
	if err != nil {
		_ = s.Stop()
		return nil, err
	}
	return s, nil
}

type rabbitServer struct {
	*process
	epmd  *process
	url   string
	cert  *Certificate
	conns []*amqp.Connection // the shared ones
}

func (s *rabbitServer) connect() (*amqp.Connection, error) {
	return amqp.DialTLS(s.url, s.cert.client())
}

func (s *rabbitServer) Version() string { return fmt.Sprint(s.conns[0].Properties["version"]) }

// Stop leaves it to the connections to notice that the server is gone.
func (s *rabbitServer) Stop() error { return errors.Join(s.kill(), s.epmd.kill()) }

func (s *rabbitServer) Queue(_ context.Context, name string, shared bool) (Queue, error) {
	ch, err := s.conns[0].Channel()
	if err != nil {
		return nil, err
	}
	_, err = ch.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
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

func (q *rabbitQueue) Work(_ context.Context, workers int, handle func([]byte)) (Workers, error) {
	w := &rabbitWorkers{errs: make(chan error, workers)}
	n := clientsFor(workers, q.shared)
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
