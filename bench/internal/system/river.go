package system

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
)

var riverSystem = System{
	Name: River, Peer: true, Workers: true, SharedClient: true, SlowStart: true, Start: startRiver,
	Settings: postgresSettings + "; FetchCooldown 1 ms; PollOnly, " +
		"every 2 ms times the number of clients; batches use InsertManyFast (COPY)",
}

const (
	riverFetchCooldown = time.Millisecond
	riverFetchPoll     = 2 * time.Millisecond
	// Notifications serialise commits: at one per millisecond they halve River's
	// rates, and polling this often makes up for them.
	riverPollOnly = true
)

func startRiver(ctx context.Context, env Env) (Server, error) {
	db, err := startPostgres(ctx, env)
	if err != nil {
		return nil, err
	}
	s := &riverServer{Database: db}
	if err := s.connect(ctx); err != nil {
		_ = s.Stop()
		return nil, err
	}
	return s, nil
}

type riverServer struct {
	*Database
	insert *river.Client[pgx.Tx]
}

func (s *riverServer) connect(ctx context.Context) error {
	driver := riverpgxv5.New(s.pool)
	migrator, err := rivermigrate.New(driver, &rivermigrate.Config{Logger: quietLogger()})
	if err != nil {
		return err
	}
	if _, err := migrator.Migrate(ctx, rivermigrate.DirectionUp, nil); err != nil {
		return err
	}
	s.insert, err = riverInserter(s.pool)
	return err
}

func riverInserter(pool *pgxpool.Pool) (*river.Client[pgx.Tx], error) {
	return river.NewClient(riverpgxv5.New(pool), &river.Config{PollOnly: riverPollOnly, Logger: quietLogger()})
}

func quietLogger() *slog.Logger {
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError + 1}))
}

func (s *riverServer) Version() string {
	return moduleVersion("github.com/riverqueue/river") + " on " + s.version
}

func (s *riverServer) Queue(_ context.Context, name string, shared bool) (Queue, error) {
	return &riverQueue{server: s, name: name, shared: shared}, nil
}

type riverQueue struct {
	server *riverServer
	name   string
	shared bool
}

type riverArgs struct {
	Payload string `json:"p"`
}

func (riverArgs) Kind() string { return "bench" }

func (q *riverQueue) Adder(ctx context.Context) (Adder, error) {
	if q.shared {
		return riverAdder{q: q, client: q.server.insert}, nil
	}
	own, err := q.server.newPool(ctx, 1)
	if err != nil {
		return nil, err
	}
	client, err := riverInserter(own)
	return riverAdder{q: q, client: client, own: own}, err
}

type riverAdder struct {
	q      *riverQueue
	client *river.Client[pgx.Tx]
	own    *pgxpool.Pool // nil if shared
}

func (a riverAdder) Add(ctx context.Context, payload []byte) error {
	_, err := a.client.Insert(ctx, riverArgs{string(payload)}, &river.InsertOpts{Queue: a.q.name})
	return err
}

func (a riverAdder) AddBatch(ctx context.Context, payloads [][]byte) error {
	opts := &river.InsertOpts{Queue: a.q.name}
	params := make([]river.InsertManyParams, len(payloads))
	for i, p := range payloads {
		params[i] = river.InsertManyParams{Args: riverArgs{string(p)}, InsertOpts: opts}
	}
	n, err := a.client.InsertManyFast(ctx, params)
	if err == nil && n != len(payloads) {
		err = fmt.Errorf("river: %d of %d inserted", n, len(payloads))
	}
	return err
}

func (a riverAdder) Close() error {
	if a.own != nil {
		a.own.Close()
	}
	return nil
}

func (q *riverQueue) count(ctx context.Context, states string) (int64, error) {
	var n int64
	err := q.server.pool.QueryRow(ctx, "SELECT count(*) FROM river_job WHERE queue = $1 AND state IN ("+states+")", q.name).Scan(&n)
	return n, err
}

func (q *riverQueue) Remaining(ctx context.Context) (int64, error) {
	// Cheap when many are completed: the index that serves fetching leads with the state.
	return q.count(ctx, "'available', 'running', 'retryable', 'scheduled', 'pending'")
}

// Close empties the table, which is this queue's alone: one runs at a time.
func (q *riverQueue) Close(ctx context.Context) error {
	_, err := q.server.pool.Exec(ctx, "TRUNCATE river_job")
	return err
}

type riverWorker struct {
	river.WorkerDefaults[riverArgs]
	handle func([]byte)
}

func (w *riverWorker) Work(_ context.Context, job *river.Job[riverArgs]) error {
	w.handle([]byte(job.Args.Payload))
	return nil
}

func (q *riverQueue) Work(ctx context.Context, workers, perClient int, handle func([]byte)) (Workers, error) {
	set := river.NewWorkers()
	if err := river.AddWorkerSafely(set, &riverWorker{handle: handle}); err != nil {
		return nil, err
	}
	w := &riverWorkers{q: q}
	clients := workers / perClient
	if q.shared {
		clients = 1
	}
	for range clients {
		if err := w.start(ctx, set, clients, workers/clients); err != nil {
			return nil, errors.Join(err, w.Stop(ctx))
		}
	}
	return w, nil
}

type riverWorkers struct {
	q       *riverQueue
	clients []*river.Client[pgx.Tx]
	own     []*pgxpool.Pool
}

// start starts one of so many clients.
func (w *riverWorkers) start(ctx context.Context, set *river.Workers, clients, workers int) (err error) {
	pool := w.q.server.pool
	if !w.q.shared {
		// A client fetches, completes and maintains at the same time.
		if pool, err = w.q.server.newPool(ctx, 3); err != nil {
			return err
		}
		w.own = append(w.own, pool)
	}
	c, err := river.NewClient(riverpgxv5.New(pool), &river.Config{
		ID:                "worker-" + strconv.Itoa(len(w.clients)),
		FetchCooldown:     riverFetchCooldown,
		FetchPollInterval: riverFetchPoll * time.Duration(clients),
		PollOnly:          riverPollOnly,
		Queues:            map[string]river.QueueConfig{w.q.name: {MaxWorkers: workers}},
		Workers:           set,
		JobTimeout:        -1,
		Logger:            quietLogger(),
	})
	if err != nil {
		return err
	}
	w.clients = append(w.clients, c)
	return c.Start(context.WithoutCancel(ctx))
}

// Completed asks the database: River completes in the background, in batches.
func (w *riverWorkers) Completed(ctx context.Context) (int64, error) {
	return w.q.count(ctx, "'completed'")
}

func (w *riverWorkers) Stop(ctx context.Context) error {
	var wg sync.WaitGroup
	errs := make([]error, len(w.clients))
	for i, c := range w.clients {
		wg.Go(func() { errs[i] = c.Stop(ctx) })
	}
	wg.Wait()
	for _, pool := range w.own {
		pool.Close()
	}
	return errors.Join(errs...)
}
