package store_test

import (
	"context"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard/store"
	"github.com/switchyard-dev/switchyard/store/storetest"
)

// openBank starts a cluster of one node with the function bank.deposit and those of more, and connects to it.
func openBank(more ...func(*store.Functions)) (ctx context.Context, client *store.Client, stop func()) {
	client, stop, err := storetest.Start(append(more, func(f *store.Functions) { f.Register("bank.deposit", deposit) })...)
	if err != nil {
		log.Fatal(err)
	}
	return context.Background(), client, stop
}

func ExampleRequestID() {
	ctx, client, stop := openBank()
	defer stop()
	for _, id := range []store.RequestID{"payment 1", "payment 2", "payment 1"} {
		balance, err := client.Call(ctx, store.Key("ann"), "bank.deposit", []byte("ann 100"), id)
		fmt.Println(id, string(balance), err)
	}
	// Output:
	// payment 1 100 <nil>
	// payment 2 200 <nil>
	// payment 1 100 <nil>
}

// Each replica set counts its accounts, on a replica if it has one.
func ExampleClient_MapReadSets() {
	ctx, client, stop := openBank(func(f *store.Functions) {
		f.RegisterSetRead("bank.count", func(views []store.View, _ []byte) ([]byte, error) {
			n := 0
			for _, v := range views {
				if err := v.Scan(accounts, nil, nil, false, func(_, _ []byte) bool { n++; return true }); err != nil {
					return nil, err
				}
			}
			return fmt.Append(nil, n), nil
		})
	})
	defer stop()
	for _, name := range []string{"ann", "ben", "cem"} {
		if _, err := client.Call(ctx, store.Key(name), "bank.deposit", []byte(name+" 1")); err != nil {
			log.Fatal(err)
		}
	}
	if err := client.Sync(ctx); err != nil {
		log.Fatal(err)
	}
	counts, err := client.MapReadSets(ctx, "bank.count", nil, store.PreferReplica)
	if err != nil {
		log.Fatal(err)
	}
	for _, c := range counts {
		fmt.Printf("%s has %s accounts\n", c.ReplicaSet, c.Result)
	}
	// Output: s1 has 3 accounts
}

// A batch of writes takes one request and one log entry for each replica set.
func ExampleForKey() {
	ctx, client, stop := openBank(func(f *store.Functions) {
		f.RegisterSet("bank.deposits", func(txs []store.Tx, _ []byte) ([]byte, error) {
			for _, tx := range txs {
				for _, args := range tx.BucketArgs() {
					if _, err := deposit(tx, args); err != nil {
						return nil, err
					}
				}
			}
			return nil, nil
		})
	})
	defer stop()
	runs, err := client.MapCallSets(ctx, "bank.deposits", nil,
		store.ForKey(store.Key("ann"), []byte("ann 100")),
		store.ForKey(store.Key("ben"), []byte("ben 30")))
	fmt.Println(len(runs), err)
	// Output: 1 <nil>
}

func ExampleClient_BucketRef() {
	ctx, client, stop := openBank()
	defer stop()
	ref, err := client.BucketRef(ctx, store.Key("ann"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("the bucket stays on", ref.ReplicaSet())
	fmt.Println("it has stayed:", ref.Unref(ctx) == nil)
	// Output:
	// the bucket stays on s1
	// it has stayed: true
}

func ExampleClient_OnBucketEvent() {
	_, client, stop := openBank()
	defer stop()
	places := make(chan string, 1)
	defer client.OnBucketEvent(func(e store.BucketEvent) {
		if e.Bucket == 3 {
			places <- e.To
		}
	})()
	fmt.Println("bucket 3 is on", <-places)
	// Output: bucket 3 is on s1
}

func ExampleClient_Info() {
	ctx, client, stop := openBank()
	defer stop()
	info, err := client.Info(ctx)
	if err != nil {
		log.Fatal(err)
	}
	for _, a := range info.Alerts {
		log.Println(a.Level, a.Name, a.Text)
	}
	for _, s := range info.ReplicaSets {
		for _, m := range s.Members {
			fmt.Println(s.Name, m.Name, "is behind by", m.Lag)
		}
	}
	// Output: s1 n1 is behind by 0s
}
