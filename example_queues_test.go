package switchyard_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func ExampleQueues() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	queues := client.Queues()

	if _, err := queues.Create(ctx, "emails", switchyard.QueueConfig{MaxAttempts: 10}); err != nil {
		log.Fatal(err)
	}
	_, err = queues.Create(ctx, "emails", switchyard.QueueConfig{})
	fmt.Println("exists:", errors.Is(err, switchyard.ErrQueueAlreadyExists))

	if _, err := client.Add(ctx, "emails", switchyard.Task{Kind: "welcome"}); err != nil {
		log.Fatal(err)
	}
	description, err := queues.Describe(ctx, "emails")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(description.Name, "has", description.Counts.Ready, "ready task and", description.Config.MaxAttempts, "attempts for each")
	// Output:
	// exists: true
	// emails has 1 ready task and 10 attempts for each
}

// Dead tasks are kept with their last error. Once the cause is fixed, they are made ready again.
func ExampleQueues_RedriveDead() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	if _, err := client.Add(ctx, "payments", switchyard.Task{Kind: "charge"}); err != nil {
		log.Fatal(err)
	}

	work := func(handle func() error) {
		once, done := context.WithCancel(ctx)
		mux := switchyard.NewMux()
		mux.HandleFunc("charge", func(context.Context, *switchyard.Job) error { defer done(); return handle() })
		if err := switchyard.NewWorker(client, "payments", mux, switchyard.WorkerOptions{}).Run(once); err != nil {
			log.Fatal(err)
		}
	}
	work(func() error { return switchyard.NotRetryable(errors.New("no such account")) })
	for task, err := range client.Queues().DeadTasks(ctx, "payments") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("dead:", task.LastError)
	}

	redriven, err := client.Queues().RedriveDead(ctx, "payments", switchyard.Redrive{All: true})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("redriven:", redriven)
	work(func() error { fmt.Println("charged"); return nil })
	// Output:
	// dead: no such account
	// redriven: 1
	// charged
}

// A dead-letter queue lets another worker deal with the tasks that have failed for good.
func ExampleQueueConfig_deadLetterQueue() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	if _, err := client.Queues().Create(ctx, "payments", switchyard.QueueConfig{DeadLetterQueue: "failed"}); err != nil {
		log.Fatal(err)
	}
	if _, err := client.Add(ctx, "payments", switchyard.Task{Kind: "charge"}); err != nil {
		log.Fatal(err)
	}

	work := func(queue string, handle func(*switchyard.Job) error) {
		once, done := context.WithCancel(ctx)
		mux := switchyard.NewMux()
		mux.HandleFunc("charge", func(_ context.Context, job *switchyard.Job) error { defer done(); return handle(job) })
		if err := switchyard.NewWorker(client, queue, mux, switchyard.WorkerOptions{}).Run(once); err != nil {
			log.Fatal(err)
		}
	}
	work("payments", func(*switchyard.Job) error { return switchyard.NotRetryable(errors.New("no such account")) })
	work("failed", func(job *switchyard.Job) error {
		fmt.Printf("from %s: %s\n", job.Headers[api.HeaderOriginQueue], job.Headers[api.HeaderLastError])
		return nil
	})
	// Output:
	// from payments: no such account
}

// A filter finds tasks whose IDs are not known.
func ExampleClient_Tasks() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	for _, task := range []switchyard.Task{
		{Kind: "welcome", Payload: []byte("ann"), Headers: map[string]string{"customer": "acme"}},
		{Kind: "reminder", Payload: []byte("bob"), Headers: map[string]string{"customer": "acme"}, Delay: time.Hour},
		{Kind: "reminder", Payload: []byte("eve"), Headers: map[string]string{"customer": "other"}, Delay: time.Hour},
	} {
		if _, err := client.Add(ctx, "mail", task); err != nil {
			log.Fatal(err)
		}
	}

	filter := switchyard.TaskFilter{States: []switchyard.TaskState{switchyard.TaskDelayed}, Headers: map[string]string{"customer": "acme"}}
	for task, err := range client.Tasks(ctx, "mail", filter, switchyard.ListOptions{Payloads: true}) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(task.State, task.Kind, string(task.Payload))
	}
	// Output:
	// delayed reminder bob
}

// Each page says how many tasks were looked at, so a long search can show its progress.
func ExampleClient_TaskPage() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	for _, kind := range []string{"resize", "resize", "rotate", "resize", "resize"} {
		if _, err := client.Add(ctx, "pictures", switchyard.Task{Kind: kind}); err != nil {
			log.Fatal(err)
		}
	}

	var matched, scanned int64
	for opts := (switchyard.ListOptions{ScanLimit: 2}); ; {
		page, err := client.TaskPage(ctx, "pictures", switchyard.TaskFilter{Kinds: []string{"rotate"}}, opts)
		if err != nil {
			log.Fatal(err)
		}
		matched += int64(len(page.Tasks))
		scanned += page.Scanned
		opts.PageToken = page.Next
		if page.Next == "" {
			break
		}
	}
	fmt.Println(matched, "of", scanned)
	// Output:
	// 1 of 5
}

// An operation changes all tasks that match a filter. A dry run counts them first.
func ExampleQueues_UpdateTasks() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	for _, kind := range []string{"reminder", "newsletter", "reminder"} {
		if _, err := client.Add(ctx, "mail", switchyard.Task{Kind: kind, Delay: time.Hour}); err != nil {
			log.Fatal(err)
		}
	}

	update := switchyard.TaskUpdate{Filter: switchyard.TaskFilter{Kinds: []string{"reminder"}}, Action: switchyard.ActionRunNow}
	for _, update.DryRun = range []bool{true, false} {
		op, err := client.Queues().UpdateTasks(ctx, "mail", update)
		if err == nil {
			op, err = client.Queues().WaitOperation(ctx, "mail", op.ID)
		}
		if err != nil {
			log.Fatal(err)
		}
	}
	for op, err := range client.Queues().Operations(ctx, "mail") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%v, dry run %v: %v, %d of %d tasks\n", op.Action, op.DryRun, op.State, op.Changed, op.Examined)
	}
	// Output:
	// run_now, dry run false: done, 2 of 3 tasks
	// run_now, dry run true: done, 2 of 3 tasks
}

// The tasks of a worker that has died need not wait until their leases expire.
func ExampleQueues_UpdateTasks_release() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	if _, err := client.Add(ctx, "mail", switchyard.Task{Kind: "reminder", LeaseTime: time.Hour}); err != nil {
		log.Fatal(err)
	}
	// This worker takes the task, and is never heard of again.
	if _, err := client.TaskService().PollTasks(ctx, &v1.PollTasksRequest{Queue: "mail", Identity: "host-7:4211"}); err != nil {
		log.Fatal(err)
	}

	filter := switchyard.TaskFilter{Workers: []string{"host-7:4211"}}
	op, err := client.Queues().UpdateTasks(ctx, "mail", switchyard.TaskUpdate{Filter: filter, Action: switchyard.ActionRelease})
	if err == nil {
		op, err = client.Queues().WaitOperation(ctx, "mail", op.ID)
	}
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(op.Action, op.Changed)
	// Output: release 1
}

// Errors that differ only in numbers, IDs, addresses and quoted names form a group, which leads to its tasks and their attempts.
func ExampleQueues_ErrorGroups() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	for _, host := range []string{"a.example", "a.example", "b.example"} {
		if _, err := client.Add(ctx, "webhooks", switchyard.Task{Kind: "deliver", Payload: []byte(host), MaxAttempts: 1}); err != nil {
			log.Fatal(err)
		}
		once, done := context.WithCancel(ctx)
		mux := switchyard.NewMux()
		mux.HandleFunc("deliver", func(_ context.Context, job *switchyard.Job) error {
			defer done()
			return fmt.Errorf("dial tcp %s:443: connection refused", job.Payload)
		})
		if err := switchyard.NewWorker(client, "webhooks", mux, switchyard.WorkerOptions{}).Run(once); err != nil {
			log.Fatal(err)
		}
	}

	report, err := client.Queues().ErrorGroups(ctx, "webhooks", switchyard.ErrorGroupOptions{})
	if err != nil {
		log.Fatal(err)
	}
	group := report.Groups[0]
	fmt.Println(group.Dead, "dead,", group.Status+":", group.Text)
	fmt.Println(group.Varied[0].Top)

	task, err := client.Get(ctx, "webhooks", group.SampleID)
	if err != nil {
		log.Fatal(err)
	}
	for _, attempt := range task.Attempts {
		fmt.Println("attempt", attempt.Number, attempt.Outcome+":", attempt.Error)
	}

	if err := client.Queues().ResolveErrorGroup(ctx, "webhooks", group.ID); err != nil {
		log.Fatal(err)
	}
	if report, err = client.Queues().ErrorGroups(ctx, "webhooks", switchyard.ErrorGroupOptions{}); err != nil {
		log.Fatal(err)
	}
	fmt.Println(len(report.Groups), "groups,", report.HiddenTasks, "hidden tasks")
	// Output:
	// 3 dead, failing: dial tcp <address>: connection refused
	// [{a.example:443 2} {b.example:443 1}]
	// attempt 1 failed: dial tcp b.example:443: connection refused
	// 0 groups, 3 hidden tasks
}

// A task has not started, and nobody knows why.
func ExampleClient_Explain() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	task, err := client.Add(ctx, "invoices", switchyard.Task{Kind: "send", Delay: 24 * time.Hour})
	if err != nil {
		log.Fatal(err)
	}
	why, err := client.ExplainWhatIf(ctx, "invoices", task.ID, switchyard.WhatIf{MoreWorkers: 1})
	if err != nil {
		log.Fatal(err)
	}
	for _, reason := range why.Reasons {
		fmt.Println("it waits for:", reason.Cause)
		for _, remedy := range reason.Remedies {
			fmt.Println("you could", remedy.Text)
		}
	}
	fmt.Println("it never starts because of:", why.Start.Never)
	fmt.Println("with a worker it starts in", why.WhatIfStart.Wait.Round(time.Hour))
	// Output:
	// it waits for: no_worker
	// you could start a worker
	// it waits for: time
	// it never starts because of: no_worker
	// with a worker it starts in 24h0m0s
}

func ExampleQueues_Explain() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	if _, err := client.Add(ctx, "emails", switchyard.Task{Kind: "welcome"}); err != nil {
		log.Fatal(err)
	}
	e, err := client.Queues().Explain(ctx, "emails", switchyard.QueueExplainOptions{})
	if err != nil {
		log.Fatal(err)
	}
	if e.Cause == switchyard.QueueHasNoWorkers {
		fmt.Printf("%s; start %d\n", e.Summary, e.Workers.Wanted)
	}
	// Output: no workers are polling; start 1
}

func ExampleQueues_Top() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	if _, err := client.Queues().Create(ctx, "archive", switchyard.QueueConfig{}); err != nil {
		log.Fatal(err)
	}
	if _, err := client.Add(ctx, "emails", switchyard.Task{Kind: "welcome"}); err != nil {
		log.Fatal(err)
	}
	queues, _, err := client.Queues().Top(ctx, switchyard.TopOptions{})
	if err != nil {
		log.Fatal(err)
	}
	for _, q := range queues {
		if q.Explanation != nil {
			fmt.Printf("%s: %s\n", q.Name, q.Explanation.Summary)
		}
	}
	// Output:
	// emails: no workers are polling
	// archive: idle
}

// A setting that has no effect is accepted with a warning, which the client also logs.
func ExampleQueues_Create_warnings() {
	client, err := switchyard.Dial(exampleServer())
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	queue, err := client.Queues().Create(context.Background(), "emails", switchyard.QueueConfig{RateBurst: 5})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(queue.Warnings)
	// Output: [rate_burst has no effect without rate_limit]
}
