//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
	"github.com/switchyard-dev/switchyard/outbox"
)

const (
	shopTransactions, shopClerks = 100_000, 10
	shopQueue                    = "orders"
)

// outboxLoad is an application that adds tasks in its transactions. Its database is the history: a task has committed if it is in the
// table orders, and its handler writes to effects.
type outboxLoad struct {
	*run
	addresses      string
	db             *pgtest.Server
	pooler         *pgtest.Pooler
	pool           *pgxpool.Pool
	relays         [2]*harness.Process
	ended, handled atomic.Int64
}

func outboxUnderFaults(r *run) {
	if err := (&outboxLoad{run: r}).trade(); err != nil {
		r.fault("%v", err)
	}
}

func (s *outboxLoad) trade() (err error) {
	s.putQueue(shopQueue, &v1.QueueConfig{Ordered: true, LeaseTime: durationpb.New(leaseTime), MaxAttempts: api.UnlimitedAttempts,
		Retry: &v1.RetryPolicy{InitialBackoff: durationpb.New(20 * time.Millisecond), MaxBackoff: durationpb.New(time.Second)}})
	if s.db, err = pgtest.Start(""); err != nil {
		return err
	}
	defer s.db.Close()
	if s.pooler, err = s.db.Pooler(""); err != nil {
		return err
	}
	if err = pgtest.Exec(s.pooler.URL(), outbox.Migration(), "CREATE TABLE orders (id uuid, key text, number int)", "CREATE TABLE effects (id uuid, turn bigserial)"); err != nil {
		return err
	}
	if s.pool, err = pgxpool.New(s.ctx, s.pooler.URL()+"&default_query_exec_mode=exec&pool_max_conns=30"); err != nil {
		return err
	}
	defer s.pool.Close()
	for _, n := range s.nodes {
		s.addresses = strings.TrimPrefix(s.addresses+","+n.addr, ",")
	}
	quiet := slog.New(slog.DiscardHandler)
	client, err := switchyard.Dial(s.addresses, switchyard.WithLogger(quiet))
	if err != nil {
		return err
	}
	defer client.Close()
	for i := range s.relays {
		if err := s.startRelay(i); err != nil {
			return err
		}
		defer func() { s.relays[i].Kill() }()
	}
	var staff sync.WaitGroup
	defer staff.Wait()
	ctx, stop := context.WithCancel(s.ctx)
	defer stop()
	staff.Go(func() {
		s.must(switchyard.NewWorker(client, shopQueue, s, switchyard.WorkerOptions{Concurrency: 16, Logger: quiet}).Run(ctx))
	})
	for i := range shopClerks {
		rnd := s.fork()
		staff.Go(func() { s.sell(ctx, i, rnd) })
	}
	for round := 0; s.ended.Load() < shopTransactions && err == nil; round++ {
		err = s.disturb(round)
	}
	if err != nil {
		return err
	}
	return s.audit(client)
}

func (s *outboxLoad) startRelay(i int) error {
	relay, err := harness.Spawn(harness.Command(s.ctx, s.program, "outbox", "relay", "--address", s.addresses, "--outbox-url", s.pooler.URL()), filepath.Join(s.dir, "relays.log"))
	s.relays[i] = cmp.Or(relay, s.relays[i])
	return err
}

// sell makes one transaction after the other, with keys that no other clerk uses.
func (s *outboxLoad) sell(ctx context.Context, clerk int, rnd *rand.Rand) {
	for done, number := 0, 0; done < shopTransactions/shopClerks && ctx.Err() == nil; {
		key := fmt.Sprint(clerk, "-", rnd.IntN(50))
		script := "BEGIN;"
		for more := true; more; more = rnd.IntN(10) == 0 {
			number++
			script += fmt.Sprintf(`INSERT INTO orders VALUES (switchyard_outbox.add('%s', 'ship', NULL, '{"key": "%s"}'), '%[2]s', %d);`, shopQueue, key, number)
			if rnd.IntN(500) == 0 {
				script += "SELECT pg_sleep(0.5);"
			}
		}
		end := "COMMIT"
		if done%10 < 3 {
			end = "ROLLBACK"
		}
		if _, err := s.pool.Exec(ctx, script+end); err != nil {
			recorded.Pause(ctx, 100*time.Millisecond)
			continue
		}
		done++
		s.ended.Add(1)
	}
}

func (s *outboxLoad) HandleTask(ctx context.Context, job *switchyard.Job) error {
	s.handled.Add(1)
	_, err := s.pool.Exec(ctx, "INSERT INTO effects SELECT $1::text::uuid WHERE switchyard_outbox.first_time($1)", job.ID)
	if err == nil && rand.IntN(50) == 0 {
		return errors.New("bad luck after the commit")
	}
	return err
}

// disturb kills a relay, and a node or the database. It is paced by progress.
func (s *outboxLoad) disturb(round int) error {
	goal := min(s.ended.Load()+shopTransactions/15, shopTransactions)
	s.say("%d transactions and %d attempts so far", s.ended.Load(), s.handled.Load())
	s.relays[round%2].Kill()
	err := s.startRelay(round % 2)
	if round%3 == 2 {
		s.say("kill the database")
		err = errors.Join(err, s.db.Kill(), s.db.Restart(), s.pooler.Restart())
	} else {
		victim := s.masterOr(0.6)
		s.say("kill %s", victim.name)
		victim.kill()
		s.start(victim)
		err = errors.Join(err, victim.waitReady(s.ctx, waitLimit))
	}
	return errors.Join(err, s.eventually(2*waitLimit, func() error {
		if n := s.ended.Load(); n < goal {
			return fmt.Errorf("only %d transactions have ended", n)
		}
		return nil
	}))
}

func (s *outboxLoad) audit(client *switchyard.Client) error {
	none := func(what, rows string) error {
		var n int
		if err := s.pool.QueryRow(s.ctx, "SELECT count(*) FROM ("+rows+") r").Scan(&n); err != nil || n == 0 {
			return err
		}
		return fmt.Errorf("%d %s", n, what)
	}
	err := s.eventually(runTime, func() error {
		if err := none("rows are in the outbox", "SELECT FROM switchyard_outbox.tasks"); err != nil {
			return err
		}
		for task, err := range client.Tasks(s.ctx, shopQueue, switchyard.TaskFilter{}, switchyard.ListOptions{PageSize: 1}) {
			return cmp.Or(err, fmt.Errorf("a task is left: %+v", task))
		}
		return nil
	})
	var committed int
	err = errors.Join(err, s.pool.QueryRow(s.ctx, "SELECT count(*) FROM orders").Scan(&committed))
	s.say("%d transactions, %d committed tasks, %d attempts", s.ended.Load(), committed, s.handled.Load())
	return errors.Join(err,
		none("committed tasks have not run", "SELECT id FROM orders EXCEPT SELECT id FROM effects"),
		none("tasks have run without a commit", "SELECT id FROM effects EXCEPT SELECT id FROM orders"),
		none("effects have happened twice", "SELECT FROM effects GROUP BY id HAVING count(*) > 1"),
		none("tasks have overtaken another of their key",
			"SELECT FROM (SELECT turn < lag(turn) OVER (PARTITION BY key ORDER BY number) AS early FROM orders JOIN effects USING (id)) t WHERE early"))
}
