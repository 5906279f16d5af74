// Outbox measures adds in a transaction and their relay. bench/README.md has the method.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"math"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

var (
	program = flag.String("switchyard", "bin/switchyard", "the program to measure")
	chosen  = flag.String("rows", "transactions,backlog,latency", "what to measure")
	open    = flag.Duration("open", 10*time.Minute, "how long a transaction stays open beside the others")
	parent  = flag.String("dir", "/var/tmp", "where the servers keep their data")
)

var rows = map[string]func(*rig, context.Context) error{"transactions": (*rig).transactions, "backlog": (*rig).backlog, "latency": (*rig).latency}

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	for name := range strings.SplitSeq(*chosen, ",") {
		if rows[name] == nil {
			log.Fatalf("there is no row %q", name)
		}
		if err := measure(ctx, rows[name]); err != nil {
			log.Fatalf("%s: %v", name, err)
		}
	}
}

// rig is a fresh database and a fresh server.
type rig struct {
	db     *pgtest.Server
	pool   *pgxpool.Pool
	node   *harness.Node
	client *switchyard.Client
}

func measure(ctx context.Context, row func(*rig, context.Context) error) error {
	var r rig
	path, err := filepath.Abs(*program)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(*parent, "outbox")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if r.db, err = pgtest.Start(*parent); err != nil {
		return err
	}
	defer r.db.Close()
	if r.node, err = harness.NewNode(path, dir, "dev"); err != nil {
		return err
	}
	defer r.node.Close()
	migration, err := r.node.Run(ctx, "outbox", "sql")
	if err != nil {
		return err
	}
	if err := errors.Join(r.node.Start(ctx), pgtest.Exec(r.db.URL(), migration, "CREATE TABLE orders (id bigserial PRIMARY KEY)")); err != nil {
		return err
	}
	if r.pool, err = pgxpool.New(ctx, r.db.URL()+"&pool_max_conns=20"); err != nil {
		return err
	}
	defer r.pool.Close()
	if r.client, err = switchyard.Dial(r.node.Addr); err != nil {
		return err
	}
	defer r.client.Close()
	return row(&r, ctx)
}

func (r *rig) relay(ctx context.Context) (*harness.Process, error) {
	return harness.Spawn(r.node.Command(ctx, "outbox", "relay", "--outbox-url", r.db.URL()), filepath.Join(r.node.Dir, "relay.log"))
}

func median(values []float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	return slices.Sorted(slices.Values(values))[len(values)/2]
}
