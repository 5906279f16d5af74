package switchyard_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/switchyard-dev/switchyard"
)

func ExampleClient_Add() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	// A task with an id of its own is added once, however often the call is made.
	task := switchyard.Task{ID: switchyard.NewID(), Kind: "invoice", Payload: []byte("4711"), MaxAttempts: 5}
	for range 2 {
		result, err := client.Add(ctx, "billing", task)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("added before:", result.AlreadyAdded)
	}
	info, err := client.Get(ctx, "billing", task.ID)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(info.Kind, "is", info.State)
	// Output:
	// added before: false
	// added before: true
	// invoice is ready
}

func ExampleClient_AddMany() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	results, err := client.AddMany(context.Background(), "thumbnails", []switchyard.Task{
		{Kind: "resize", Payload: []byte("a.png")},
		{Kind: "", Payload: []byte("b.png")}, // a mistake fails alone
		{Kind: "resize", Payload: []byte("c.png")},
	})
	var batch *switchyard.BatchError
	if errors.As(err, &batch) {
		fmt.Println(batch.Failed, "of", batch.Total, "failed")
	} else if err != nil {
		log.Fatal(err)
	}
	for i, result := range results {
		if result.Err != nil {
			fmt.Println("task", i, "was not added:", switchyard.Reason(result.Err))
		}
	}
	// Output:
	// 1 of 3 failed
	// task 1 was not added: INVALID_KIND
}

// A reminder that is sent tomorrow, and is pointless after a week. It is cancelled before that.
func ExampleClient_Cancel() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	reminder, err := client.Add(ctx, "reminders", switchyard.Task{
		Kind: "remind", Payload: []byte("ann@example.com"),
		Delay: 24 * time.Hour, TTL: 7 * 24 * time.Hour,
	})
	if err != nil {
		log.Fatal(err)
	}
	info, err := client.Get(ctx, "reminders", reminder.ID)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("the reminder is", info.State)

	was, err := client.Cancel(ctx, "reminders", reminder.ID)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("cancelled; it was", was)
	// Output:
	// the reminder is delayed
	// cancelled; it was delayed
}

// A reminder that was planned for tomorrow is sent now.
func ExampleClient_Reschedule() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	reminder, err := client.Add(ctx, "reminders", switchyard.Task{Kind: "remind", Delay: 24 * time.Hour})
	if err != nil {
		log.Fatal(err)
	}
	was, err := client.Reschedule(ctx, "reminders", reminder.ID, time.Time{})
	if err != nil {
		log.Fatal(err)
	}
	info, err := client.Get(ctx, "reminders", reminder.ID)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("it was", was, "and is", info.State)
	// Output: it was delayed and is ready
}

// One customer adds many tasks, another one only one. With fairness keys they take turns, and a task of
// priority 1 goes before all of them.
func ExampleTask_fairness() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, done := context.WithCancel(context.Background())

	if _, err := client.AddMany(ctx, "exports", []switchyard.Task{
		{Kind: "export", Payload: []byte("big 1"), FairnessKey: "big"},
		{Kind: "export", Payload: []byte("big 2"), FairnessKey: "big"},
		{Kind: "export", Payload: []byte("big 3"), FairnessKey: "big"},
		{Kind: "export", Payload: []byte("small 1"), FairnessKey: "small"},
		{Kind: "export", Payload: []byte("urgent"), Priority: 1},
	}); err != nil {
		log.Fatal(err)
	}
	mux := switchyard.NewMux()
	left := 5
	mux.HandleFunc("export", func(ctx context.Context, job *switchyard.Job) error {
		fmt.Println(string(job.Payload))
		left--
		if left == 0 {
			done()
		}
		return nil
	})
	// One task at a time, so that the order can be seen.
	if err := switchyard.NewWorker(client, "exports", mux, switchyard.WorkerOptions{Concurrency: 1}).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output:
	// urgent
	// big 1
	// small 1
	// big 2
	// big 3
}

// In an ordered queue, the tasks of one key run one after the other, however many workers there are. To limit a key
// without keeping its order, set KeyConcurrency instead.
func ExampleTask_key() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, done := context.WithCancel(context.Background())

	if _, err := client.Queues().Create(ctx, "accounts", switchyard.QueueConfig{Ordered: true}); err != nil {
		log.Fatal(err)
	}
	if _, err := client.AddMany(ctx, "accounts", []switchyard.Task{
		{Kind: "event", Key: "alice", Payload: []byte("open")},
		{Kind: "event", Key: "alice", Payload: []byte("deposit")},
		{Kind: "event", Key: "alice", Payload: []byte("close")},
	}); err != nil {
		log.Fatal(err)
	}
	mux := switchyard.NewMux()
	mux.HandleFunc("event", func(ctx context.Context, job *switchyard.Job) error {
		fmt.Println(job.Key, string(job.Payload))
		if string(job.Payload) == "close" {
			done()
		}
		return nil
	})
	if err := switchyard.NewWorker(client, "accounts", mux, switchyard.WorkerOptions{Concurrency: 8}).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output:
	// alice open
	// alice deposit
	// alice close
}

// A webhook that arrives twice within an hour is processed once.
func ExampleKeepFirstFor() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	task := switchyard.Task{Kind: "payment", Unique: switchyard.KeepFirstFor("event-7391", time.Hour)}
	first, err := client.Add(ctx, "webhooks", task)
	if err != nil {
		log.Fatal(err)
	}
	second, err := client.Add(ctx, "webhooks", task)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("merged:", second.Merged, "same task:", second.ID == first.ID)
	// Output: merged: true same task: true
}

// Many edits lead to one email, ten minutes after the last edit and at most an hour after the first.
func ExampleDebounce() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	var added switchyard.AddResult
	for _, text := range []string{"draft", "better draft", "final text"} {
		added, err = client.Add(ctx, "emails", switchyard.Task{
			Kind: "page-changed", Payload: []byte(text), Unique: switchyard.Debounce("page/42", 10*time.Minute, time.Hour),
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	task, err := client.Get(ctx, "emails", added.ID)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s: %s\n", task.State, task.Payload)
	// Output: delayed: final text
}

// A report is written when all invoices are, and is mailed after that.
func ExampleBatch() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, done := context.WithCancel(context.Background())
	defer done()

	batch, err := client.NewBatch(ctx, "billing", switchyard.Task{Kind: "report"})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := client.Add(ctx, "billing", switchyard.Task{Kind: "mail", After: []switchyard.TaskRef{batch.Ref()}}); err != nil {
		log.Fatal(err)
	}
	for _, customer := range []string{"ann", "bob"} {
		if _, err := batch.Add(ctx, "billing", switchyard.Task{Kind: "invoice", Payload: []byte(customer)}); err != nil {
			log.Fatal(err)
		}
	}
	if err := batch.Close(ctx); err != nil {
		log.Fatal(err)
	}

	handler := switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
		fmt.Println(job.Kind)
		if job.Kind == "mail" {
			done()
		}
		return nil
	})
	if err := switchyard.NewWorker(client, "billing", handler, switchyard.WorkerOptions{}).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output:
	// invoice
	// invoice
	// report
	// mail
}

// A program declares its schedules whenever it starts.
func ExampleSchedules() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, done := context.WithCancel(context.Background())
	defer done()

	_, err = client.Schedules().Put(ctx, "reports", "annual", switchyard.Schedule{
		Cron:     "30 2 1 JAN *",
		TimeZone: "Europe/Berlin",
		Overlap:  switchyard.OverlapSkip,
		Task:     switchyard.Task{Kind: "report", Payload: []byte("sales")},
	})
	if err != nil {
		log.Fatal(err)
	}
	// There is no need to wait for New Year to try it.
	if _, err := client.Schedules().Run(ctx, "reports", "annual"); err != nil {
		log.Fatal(err)
	}

	mux := switchyard.NewMux()
	mux.HandleFunc("report", func(ctx context.Context, job *switchyard.Job) error {
		name, _ := job.Schedule()
		fmt.Printf("%s report on %s\n", name, job.Payload)
		done()
		return nil
	})
	if err := switchyard.NewWorker(client, "reports", mux, switchyard.WorkerOptions{}).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output: annual report on sales
}
