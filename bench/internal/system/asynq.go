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
	"time"

	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

const (
	// Workers poll. This is their pause for each client that there is, so that
	// together they ask an empty queue 4,000 times a second.
	asynqCheckInterval = 250 * time.Microsecond
	asynqFanOut        = 64
	asynqSettings      = `appendonly yes, appendfsync always, no rewrites, save ""; TaskCheckInterval 0.25 ms times the number of ` +
		"asynq servers; there is no batch call, so 64 goroutines add a batch"
)

var (
	redisSystem = System{
		Name: Asynq, Peer: true, Workers: true, TLS: true, SharedClient: true, Settings: asynqSettings,
		Start: func(ctx context.Context, env Env) (Server, error) {
			return startAsynq(ctx, env, "Redis", "redis-server")
		},
	}
	valkeySystem = System{
		Name: "asynq-valkey", Peer: true, Workers: true, TLS: true, SharedClient: true, Settings: asynqSettings,
		Start: func(ctx context.Context, env Env) (Server, error) {
			return startAsynq(ctx, env, "Valkey", filepath.Join(env.Programs.Dir, "conda", "bin", "valkey-server"))
		},
	}
)

func startAsynq(ctx context.Context, env Env, product, program string) (Server, error) {
	version, err := output(ctx, program, "--version")
	if err != nil {
		return nil, err
	}
	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}
	policy := "everysec"
	if env.Durability == Fsync {
		policy = "always"
	}
	config := filepath.Join(env.Dir, "redis.conf")
	port := strconv.Itoa(ports[0])
	lines := []string{"bind 127.0.0.1", "dir " + env.Dir, "appendonly yes", "appendfsync " + policy, "auto-aof-rewrite-percentage 0", `save ""`}
	if env.TLS == nil {
		lines = append(lines, "port "+port)
	} else {
		lines = append(lines, "port 0", "tls-port "+port, "tls-cert-file "+env.TLS.Cert, "tls-key-file "+env.TLS.Key, "tls-auth-clients no")
	}
	if err := os.WriteFile(config, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		return nil, err
	}
	p, err := startProcess(env, nil, nil, program, config)
	if err != nil {
		return nil, err
	}
	redisVersion := version
	for _, f := range strings.Fields(version) {
		if v, ok := strings.CutPrefix(f, "v="); ok {
			redisVersion = v
		}
	}
	s := &asynqServer{process: p, addr: loopback(ports[0]), cert: env.TLS,
		version: fmt.Sprintf("%s on %s %s", moduleVersion("github.com/hibiken/asynq"), product, redisVersion)}
	s.redis = s.connect()
	s.client = asynq.NewClientFromRedisClient(s.redis)
	s.inspector = asynq.NewInspectorFromRedisClient(s.redis)
	if err := p.waitFor(ctx, harness.Listening(s.addr)); err != nil {
		_ = s.Stop()
		return nil, err
	}
	return s, nil
}

type asynqServer struct {
	*process
	addr      string
	cert      *Certificate
	version   string
	redis     *redis.Client
	client    *asynq.Client
	inspector *asynq.Inspector
}

// connect returns a client that opens connections as its callers need them: one for one caller.
func (s *asynqServer) connect() *redis.Client {
	return redis.NewClient(&redis.Options{Addr: s.addr, TLSConfig: s.cert.client(), PoolSize: 2 * asynqFanOut})
}

func (s *asynqServer) Version() string { return s.version }

func (s *asynqServer) Stop() error { return errors.Join(s.redis.Close(), s.kill()) }

func (s *asynqServer) Queue(_ context.Context, name string, shared bool) (Queue, error) {
	return &asynqQueue{server: s, name: name, shared: shared}, nil
}

type asynqQueue struct {
	server *asynqServer
	name   string
	shared bool
}

func (q *asynqQueue) Adder(ctx context.Context) (Adder, error) {
	if q.shared {
		return asynqAdder{queue: q.name, client: q.server.client}, nil
	}
	own := q.server.connect()
	return asynqAdder{queue: q.name, client: asynq.NewClientFromRedisClient(own), own: own}, own.Ping(ctx).Err()
}

func (q *asynqQueue) Remaining(context.Context) (int64, error) {
	info, err := q.server.inspector.GetQueueInfo(q.name)
	if errors.Is(err, asynq.ErrQueueNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return int64(info.Size), nil
}

func (q *asynqQueue) Close(context.Context) error {
	err := q.server.inspector.DeleteQueue(q.name, true)
	if errors.Is(err, asynq.ErrQueueNotFound) {
		return nil
	}
	return err
}

type asynqAdder struct {
	queue  string
	client *asynq.Client
	own    *redis.Client // nil if shared
}

const asynqKind = "bench"

func (a asynqAdder) Add(ctx context.Context, payload []byte) error {
	_, err := a.client.EnqueueContext(ctx, asynq.NewTask(asynqKind, payload), asynq.Queue(a.queue))
	return err
}

func (a asynqAdder) AddBatch(ctx context.Context, payloads [][]byte) error {
	var next atomic.Int64
	errs := make(chan error, asynqFanOut)
	for range asynqFanOut {
		go func() {
			for {
				i := int(next.Add(1)) - 1
				if i >= len(payloads) {
					errs <- nil
					return
				}
				if err := a.Add(ctx, payloads[i]); err != nil {
					errs <- err
					return
				}
			}
		}()
	}
	var all error
	for range asynqFanOut {
		all = errors.Join(all, <-errs)
	}
	return all
}

func (a asynqAdder) Close() error {
	if a.own == nil {
		return nil
	}
	return a.own.Close()
}

func (q *asynqQueue) Work(_ context.Context, workers, perClient int, handle func([]byte)) (Workers, error) {
	w := &asynqWorkers{}
	handler := asynq.HandlerFunc(func(_ context.Context, t *asynq.Task) error {
		handle(t.Payload())
		w.handled.Add(1)
		return nil
	})
	clients := clientsFor(workers, perClient, q.shared)
	for i := range clients {
		c := q.server.redis
		if !q.shared {
			c = q.server.connect()
			w.own = append(w.own, c)
		}
		s := asynq.NewServerFromRedisClient(c, asynq.Config{
			Concurrency:       share(workers, clients, i),
			Queues:            map[string]int{q.name: 1},
			TaskCheckInterval: time.Duration(clients) * asynqCheckInterval,
			LogLevel:          asynq.FatalLevel,
			ShutdownTimeout:   5 * time.Second,
		})
		if err := s.Start(handler); err != nil {
			_ = w.Stop(context.Background())
			return nil, err
		}
		w.servers = append(w.servers, s)
	}
	return w, nil
}

type asynqWorkers struct {
	servers []*asynq.Server
	own     []*redis.Client
	handled atomic.Int64
}

// Completed counts handled tasks: a worker does not take its next task before
// the completion of the last is confirmed, so it is ahead by one per worker at
// most.
func (w *asynqWorkers) Completed(context.Context) (int64, error) { return w.handled.Load(), nil }

func (w *asynqWorkers) Stop(context.Context) error {
	var wg sync.WaitGroup
	for _, s := range w.servers {
		wg.Go(s.Shutdown)
	}
	wg.Wait()
	for _, c := range w.own {
		c.Close()
	}
	return nil
}
