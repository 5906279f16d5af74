package main

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"strconv"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/values"
)

const (
	queue       = "default"
	callers     = 64
	concurrency = 8
)

type event struct {
	Text string `json:"text"`
}

// runClient is the client in Go.
func runClient(ctx context.Context) error {
	var codecs []switchyard.ValueCodec
	if keys := os.Getenv("KEYS"); keys != "" {
		encryption, err := values.Encryption(keys, values.EncryptionOptions{})
		if err != nil {
			return err
		}
		codecs = append(codecs, encryption)
	}
	client, err := switchyard.Dial(os.Getenv("SWITCHYARD_ADDRESS"), switchyard.WithValueCodecs(codecs...))
	if err != nil {
		return err
	}
	switch flag.Arg(0) {
	case "add":
		return add(ctx, client)
	case "fill":
		return fill(ctx, client)
	}
	return work(ctx, client)
}

// randomEvent has 1 KB for the empty handler, and 100 bytes for an insert.
func randomEvent() event {
	data := make([]byte, 500)
	if os.Getenv("KIND") != "empty" {
		data = data[:50]
	}
	rand.Read(data)
	return event{hex.EncodeToString(data)}
}

func add(ctx context.Context, client *switchyard.Client) error {
	failed := make(chan error, callers)
	for range callers {
		go func() {
			var err error
			for err == nil {
				_, err = switchyard.AddJSON(ctx, client, queue, "empty", randomEvent())
			}
			failed <- err
		}()
	}
	return <-failed
}

func fill(ctx context.Context, client *switchyard.Client) error {
	count, err := strconv.Atoi(os.Getenv("TASKS"))
	if err != nil {
		return err
	}
	tasks := make([]switchyard.Task, count)
	for i := range tasks {
		tasks[i], err = switchyard.NewTask(os.Getenv("KIND"), randomEvent())
		if err != nil {
			return err
		}
	}
	_, err = client.AddMany(ctx, queue, tasks)
	return err
}

func work(ctx context.Context, client *switchyard.Client) error {
	pool, err := pgxpool.New(ctx, fmt.Sprint(os.Getenv("DATABASE_URL"), "&pool_max_conns=", concurrency))
	if err != nil {
		return err
	}
	mux := switchyard.NewMux()
	switchyard.Handle(mux, "empty", func(context.Context, *switchyard.Job, event) error { return nil })
	switchyard.Handle(mux, "single", func(ctx context.Context, _ *switchyard.Job, e event) error {
		_, err := pool.Exec(ctx, "INSERT INTO events VALUES ($1)", e.Text)
		return err
	})
	mux.Handle("batch", switchyard.BatchHandler(switchyard.BatchOptions{}, func(ctx context.Context, items []*switchyard.BatchItem) error {
		var texts []string
		for _, item := range items {
			e, err := switchyard.DecodePayload[event](item.Job)
			if err != nil {
				return err
			}
			texts = append(texts, e.Text)
		}
		_, err := pool.Exec(ctx, "INSERT INTO events SELECT unnest($1::text[])", texts)
		return err
	}))
	return switchyard.NewWorker(client, queue, mux, switchyard.WorkerOptions{Concurrency: concurrency}).Run(ctx)
}
