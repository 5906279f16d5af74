package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/store"
	"github.com/switchyard-dev/switchyard/store/space"
)

var (
	members = flag.Int("members", 1, "members of each replica set")
	rounds  = flag.Int("rounds", 1, "how often an index is built while a node is killed")
)

// Each band of the history has two counters: its year, and the balance of an account with its name.
const (
	bands = 4
	start = 2000 // of all counters; later than the example's years
)

// counter has the amount added as its input, and the value afterwards as its output.
var counter = porcupine.Model{
	Init: func() any { return start },
	Step: func(state, add, seen any) (bool, any) { return state.(int)+add.(int) == seen, seen },
}

type history struct {
	client *store.Client
	clock  atomic.Int64
	mu     sync.Mutex
	ops    map[string][]porcupine.Operation // by counter
}

const kindsOfSteps = 6

// step makes one call and records it. Writes have request IDs, so every call has to succeed.
func (h *history) step(ctx context.Context, kind int) error {
	band, called := fmt.Sprint("band ", rand.IntN(bands)), h.clock.Add(1)
	id := store.RequestID(fmt.Sprint(called))
	saw := func(counter string, add, value int) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.ops[counter] = append(h.ops[counter], porcupine.Operation{Input: add, Output: value, Call: called, Return: h.clock.Add(1)})
	}
	switch kind {
	case 0:
		c, err := customers.With(id).Update(ctx, h.client, band, space.Add("Year", 1))
		saw("year of "+band, 1, c.Year)
		return err
	case 1:
		c, err := customers.Get(ctx, h.client, band)
		saw("year of "+band, 0, c.Year)
		return err
	case 2:
		page, err := customers.Select(ctx, h.client, space.Query{Index: "by_year", Where: space.Where{space.Ge("Year", start)}})
		if err != nil || len(page.Rows) != bands {
			return fmt.Errorf("the index has %v: %v", page.Rows, err)
		}
		for i, c := range page.Rows {
			if saw("year of "+c.Band, 0, c.Year); i > 0 && page.Rows[i-1].Year > c.Year {
				return fmt.Errorf("not in order: %v", page.Rows)
			}
		}
		return nil
	case 3:
		a, err := accounts.With(id).Update(ctx, h.client, []any{band, band}, space.Add("Balance", 1))
		saw("balance of "+band, 1, a.Balance)
		return err
	case 4:
		sums, err := sum.Map(ctx, h.client, band)
		total := 0
		for _, n := range sums {
			total += n
		}
		saw("balance of "+band, 0, total)
		return err
	}
	return h.stayPut(ctx, store.Key(band))
}

// stayPut checks that a bucket does not move while a reference holds. Kills make references fail.
func (h *history) stayPut(ctx context.Context, key store.ShardingKey) error {
	ref, err := h.client.BucketRef(ctx, key)
	if err != nil {
		return err
	}
	err = h.step(ctx, 3)
	at, failed := h.client.MapReadSets(ctx, "agency.nothing", nil, store.ForKey(key))
	if ref.Unref(ctx) == nil && failed == nil && at[0].ReplicaSet != ref.ReplicaSet() {
		return fmt.Errorf("a referenced bucket has moved from %s to %s", ref.ReplicaSet(), at[0].ReplicaSet)
	}
	return errors.Join(err, failed)
}

func registerNothing(f *store.Functions) {
	f.RegisterSetRead("agency.nothing", func([]store.View, []byte) ([]byte, error) { return nil, nil })
}

// reindex migrates to a version with a new index, of which the nodes' program knows nothing, and
// compares the index with the primary key.
func reindex(ctx context.Context, client *store.Client, version int) error {
	next, index := space.NewSchema("agency", version), fmt.Sprint("by_balance_", version)
	space.New[customer](next, "customer", space.Key("Band"), space.Index("by_year", "Year"))
	indexed := space.New[account](next, "account", space.Key("Band", "Name"), space.ShardBy("Band"), space.Index(index, "Balance"))
	if err := next.Migrate(ctx, client); err != nil {
		return err
	}
	want, err := indexed.Select(ctx, client, space.Query{})
	got, failed := indexed.Select(ctx, client, space.Query{Index: index})
	if err = errors.Join(err, failed); err == nil && len(got.Rows) != len(want.Rows) {
		return fmt.Errorf("the new index has %v instead of %v", got.Rows, want.Rows)
	}
	return err
}

func TestHistory(t *testing.T) {
	c := newCluster(t, *members)
	client, err := store.Dial(t.Context(), store.Options{Addresses: []string{c.network + "1:23001"}, Timeout: patience})
	require.NoError(t, err)
	defer client.Close()

	g, ctx := errgroup.WithContext(t.Context())
	var stop atomic.Bool
	var moves, steps atomic.Int64
	repeat := func(do func(i int) error) {
		g.Go(func() (err error) {
			for i := 0; err == nil && ctx.Err() == nil && !stop.Load(); i++ {
				err = do(i)
				time.Sleep(rand.N(4 * time.Millisecond)) // varies the schedule, and spares the machine
			}
			return err
		})
	}
	progress := func() {
		m, s := moves.Load(), steps.Load()
		c.await(func(context.Context) error {
			require.NoError(t, context.Cause(ctx))
			if m, s := moves.Load()-m, steps.Load()-s; m < 10 || s < 200 {
				return fmt.Errorf("only %d moves and %d calls", m, s)
			}
			return nil
		})
	}
	repeat(func(int) error {
		if c.moveOne(ctx) {
			moves.Add(1)
		}
		return nil
	})
	run(ctx, client)

	for i := range bands {
		band := fmt.Sprint("band ", i)
		require.NoError(t, customers.With(store.RequestID("customer")).Insert(ctx, client, customer{band, start}))
		require.NoError(t, accounts.With(store.RequestID("account")).Insert(ctx, client, account{band, band, start}))
	}
	h := &history{client: client, ops: map[string][]porcupine.Operation{}}
	for worker := range 4 {
		repeat(func(i int) error {
			defer steps.Add(1)
			return h.step(ctx, (worker+i)%kindsOfSteps)
		})
	}
	progress()
	for round := range *rounds {
		built := make(chan error, 1)
		go func() { built <- reindex(ctx, client, round+2) }()
		time.Sleep(rand.N(10 * time.Millisecond))
		victim := (round + 1) % len(c.nodes)
		c.kill(victim)
		c.start(victim)
		require.NoError(t, errors.Join(<-built, context.Cause(ctx)))
		progress()
	}
	stop.Store(true)
	require.NoError(t, g.Wait())
	c.await(c.compareMembers)

	n := 0
	for name, ops := range h.ops {
		require.True(t, porcupine.CheckOperations(counter, ops), "the %s is not linearizable: %v", name, ops)
		n += len(ops)
	}
	t.Logf("%d operations are linearizable, with %d moves and %d kills", n, moves.Load(), *rounds)
}
