// Command bands keeps a concert agency's customers, which are bands, and their accounts in the
// sharded store. It runs a node in memory; docs/libraries/store.md shows how to use a real cluster.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/switchyard-dev/switchyard/store"
	"github.com/switchyard-dev/switchyard/store/space"
	"github.com/switchyard-dev/switchyard/store/storetest"
)

type customer struct {
	Band string
	Year int
}

type account struct {
	Band, Name string
	Balance    int
}

var (
	schema    = space.NewSchema("agency", 1)
	customers = space.New[customer](schema, "customer", space.Key("Band"), space.Index("by_year", "Year"))
	accounts  = space.New[account](schema, "account", space.Key("Band", "Name"), space.ShardBy("Band"))

	// A band's rows share a bucket, so this writes both or neither.
	sign = space.NewWrite(schema, "sign", 1, func(tx *space.Tx, c customer) (account, error) {
		advance := account{c.Band, "advance", 100}
		return advance, errors.Join(customers.In(tx).Insert(c), accounts.In(tx).Insert(advance))
	})
	sum = space.NewRead(schema, "sum", 1, func(tx *space.Tx, name string) (n int, failed error) {
		for a, err := range accounts.In(tx).All(space.Query{Where: space.Where{space.Eq("Name", name)}}) {
			n, failed = n+a.Balance, err // an error ends the loop
		}
		return n, failed
	})
)

func main() {
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	client, stop, err := storetest.Start(schema.Register)
	check(err)
	defer stop()
	// The steps take a moment. After a signal they get five more seconds, so that the node is stopped in order.
	steps, abort := context.WithCancel(context.Background())
	defer abort()
	context.AfterFunc(ctx, func() { time.AfterFunc(5*time.Second, abort) })
	run(steps, client)
}

func run(ctx context.Context, client *store.Client) {
	check(schema.Migrate(ctx, client))
	for _, c := range []customer{{"Queen", 1970}, {"Can", 1968}, {"Roxette", 1986}, {"ABBA", 1972}} {
		_, err := sign.Call(ctx, client, store.Key(c.Band), c, store.RequestID("sign "+c.Band))
		check(err)
	}
	page, err := customers.Select(ctx, client, space.Query{Index: "by_year", Where: space.Where{space.Lt("Year", 1980)}})
	check(err)
	fmt.Println("before 1980:", page.Rows, "rows examined:", page.Cost.Examined)

	ref, err := client.BucketRef(ctx, store.Key("Can")) // optional: the bucket does not move until Unref
	check(err)
	_, err = accounts.Update(ctx, client, []any{"Can", "advance"}, space.Add("Balance", 50))
	check(errors.Join(err, ref.Unref(ctx)))

	sums, err := sum.Map(ctx, client, "advance")
	check(err)
	total := 0
	for _, n := range sums {
		total += n
	}
	fmt.Println("all advances:", total)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
