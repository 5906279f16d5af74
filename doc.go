// Package switchyard is the Go client of Switchyard, a durable task queue.
//
// A [Client] adds tasks to queues and manages queues. A [Worker] polls a queue
// and runs a [Handler] for each task. A [Mux] selects the handler by the kind
// of the task.
//
// Tasks are delivered at least once. If a worker dies, another one gets its
// task after the lease has expired. Handlers should therefore be idempotent.
//
//	client, err := switchyard.Dial("127.0.0.1:7480")
//	...
//	_, err = client.Add(ctx, "emails", switchyard.Task{Kind: "welcome", Payload: []byte("ann@example.com")})
//
//	mux := switchyard.NewMux()
//	mux.HandleFunc("welcome", func(ctx context.Context, job *switchyard.Job) error { ... })
//	err = switchyard.NewWorker(client, "emails", mux, switchyard.WorkerOptions{}).Run(ctx)
//
// A handler can return a result and report progress, and [Client.Await] waits for
// them. See [HandleResult].
//
// There is no need to batch tasks yourself. Tasks that are added while a
// request is in flight are sent together in the next one. Adding tasks from
// many goroutines is therefore fast, and a single call is not delayed.
//
// Errors have a machine-readable reason. See [Reason] and the Err variables.
package switchyard
