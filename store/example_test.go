package store_test

import (
	"context"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard/store"
	"github.com/switchyard-dev/switchyard/store/storetest"
)

// accounts is a space: the name of an account → its balance.
const accounts = store.FirstUserSpace

// deposit adds an amount to an account and returns the new balance.
func deposit(tx store.Tx, args []byte) ([]byte, error) {
	var name string
	var amount, balance int
	if _, err := fmt.Sscan(string(args), &name, &amount); err != nil {
		return nil, err
	}
	row, ok, err := tx.Get(accounts, []byte(name))
	if err != nil {
		return nil, err
	}
	if ok {
		if _, err := fmt.Sscan(string(row), &balance); err != nil {
			return nil, err
		}
	}
	row = fmt.Append(nil, balance+amount)
	return row, tx.Put(accounts, store.Key(name), []byte(name), row)
}

// A cluster of one node, with a function of its own.
func Example() {
	client, stop, err := storetest.Start(func(f *store.Functions) { f.Register("bank.deposit", deposit) })
	if err != nil {
		log.Fatal(err)
	}
	defer stop()
	for _, args := range []string{"ann 100", "ben 30", "ann -25"} {
		balance, err := client.Call(context.Background(), store.Key(args[:3]), "bank.deposit", []byte(args))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s: %s\n", args, balance)
	}
	// Output:
	// ann 100: 100
	// ben 30: 30
	// ann -25: 75
}
