package space_test

import (
	"testing"

	"github.com/switchyard-dev/switchyard/store"
	"github.com/switchyard-dev/switchyard/store/storetest"
)

// client is what the examples of package space need from the tests around them.
var client *store.Client

func TestMain(m *testing.M) {
	c, stop, err := storetest.Start(bank.Register)
	check(err)
	defer stop()
	client = c
	m.Run()
}
