package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/values"
)

const queue = "default"

type seconds float64

func (s seconds) duration() time.Duration { return time.Duration(float64(s) * float64(time.Second)) }

type command struct {
	Address      string
	MessageID    string `json:"message_id"`
	Op, ID, Name string
	Value        any
	Cursor       int64
	Tasks        []struct {
		Kind        string
		Payload     json.RawMessage
		Timeout     seconds
		OnFailure   string `json:"on_failure"`
		FairnessKey string `json:"fairness_key"`
	}
	KeepDeadLetters bool    `json:"keep_dead_letters"`
	RateLimit       float64 `json:"rate_limit"`
	RateBurst       int     `json:"rate_burst"`
	Slots           int
	StopTimeout     seconds `json:"stop_timeout"`
}

type message = map[string]any

func main() {
	timeout, err := time.ParseDuration(os.Getenv("CONFORMANCE_TIMEOUT") + "s")
	check(err)
	options := []switchyard.DialOption{switchyard.WithNamespace(os.Getenv("SWITCHYARD_NAMESPACE")), switchyard.WithTimeout(timeout)}
	if key := os.Getenv("SWITCHYARD_API_KEY"); key != "" {
		options = append(options, switchyard.WithAPIKey(key))
	}
	if file := os.Getenv("SWITCHYARD_API_KEY_FILE"); file != "" {
		options = append(options, switchyard.WithAPIKeyFile(file))
	}
	if ca := os.Getenv("SWITCHYARD_CA"); ca != "" {
		files := switchyard.TLSFiles{CA: ca, Cert: os.Getenv("SWITCHYARD_CLIENT_CERT"), Key: os.Getenv("SWITCHYARD_CLIENT_KEY")}
		options = append(options, switchyard.WithTLSFiles(files))
	}
	if keys := os.Getenv("CONFORMANCE_KEYS"); keys != "" {
		opts := values.EncryptionOptions{RefusePlain: os.Getenv("CONFORMANCE_REFUSE_PLAIN") != ""}
		if dir := os.Getenv("CONFORMANCE_TENANT_KEYS"); dir != "" {
			opts.Tenants = &values.Tenants{Keys: values.KeyDirectory(dir)}
		}
		encryption, err := values.Encryption(keys, opts)
		check(err)
		options = append(options, switchyard.WithValueCodecs(encryption))
	}
	if dir := os.Getenv("CONFORMANCE_STORE"); dir != "" {
		options = append(options, switchyard.WithValueCodecs(values.Offload(values.Directory(dir), values.OffloadOptions{})))
	}
	if os.Getenv("CONFORMANCE_ENCODE_TEXTS") != "" {
		options = append(options, switchyard.WithEncodedLogsAndErrors())
	}
	client, err := switchyard.Dial(os.Getenv("SWITCHYARD_ADDRESS"), options...)
	check(err)
	for in := json.NewDecoder(os.Stdin); in.More(); {
		var c command
		check(in.Decode(&c))
		if c.Op == "work" {
			check(work(client, c))
			return
		}
		check(json.NewEncoder(os.Stdout).Encode(answer(context.Background(), client, c)))
	}
}

func answer(ctx context.Context, client *switchyard.Client, c command) message {
	switch c.Op {
	case "add":
		result, err := client.Add(ctx, queue, tasks(c)[0])
		return unless(err, message{"id": result.ID})
	case "add_many":
		results, err := client.AddMany(ctx, queue, tasks(c))
		if _, partial := errors.AsType[*switchyard.BatchError](err); partial {
			err = nil
		}
		var items []message
		for _, result := range results {
			items = append(items, unless(result.Err, message{"id": result.ID}))
		}
		return unless(err, message{"items": items})
	case "await":
		result, err := switchyard.AwaitResult[any](ctx, client, switchyard.TaskRef{Queue: queue, ID: c.ID})
		if f, ok := errors.AsType[*switchyard.TaskFailed](err); ok {
			failure := message{"type": f.Type, "message": f.Message, "details": json.RawMessage(cmp.Or(string(f.Details.Data), "null"))}
			return message{"state": f.Task.State.String(), "failure": failure}
		}
		return unless(err, message{"state": "completed", "result": result})
	case "signal":
		s, err := client.SendSignal(ctx, switchyard.TaskRef{Queue: queue, ID: c.ID}, c.Name, c.Value)
		return unless(err, message{"received": s.Received, "late": s.Late})
	case "answer":
		s, err := client.Answer(ctx, switchyard.TaskRef{Queue: queue, ID: c.ID}, c.Address, c.Value)
		return unless(err, message{"received": s.Received, "late": s.Late})
	case "send":
		_, err := client.SendWith(ctx, switchyard.TaskRef{Queue: queue, ID: c.ID}, c.Name, c.Value, switchyard.SendOptions{ID: c.MessageID})
		return unless(err, message{})
	case "log":
		var lines []string
		for line, err := range client.FollowLog(ctx, switchyard.TaskRef{Queue: queue, ID: c.ID}, 0) {
			check(err)
			lines = append(lines, line.Text)
		}
		return message{"lines": lines}
	case "stream":
		entries := [][]any{}
		for entry, err := range client.FollowStream(ctx, switchyard.TaskRef{Queue: queue, ID: c.ID}, c.Name, c.Cursor) {
			if err != nil {
				return unless(err, nil)
			}
			entries = append(entries, []any{entry.Number, json.RawMessage(entry.Value.Data), entry.Step, entry.Restarted})
		}
		return message{"result": entries}
	case "cancel":
		_, err := client.Cancel(ctx, queue, c.ID)
		return unless(err, message{})
	}
	return manage(ctx, client.Queues(), c)
}

func manage(ctx context.Context, queues switchyard.Queues, c command) message {
	switch c.Op {
	case "purge":
		n, err := queues.PurgeWith(ctx, queue, switchyard.PurgeOptions{KeepDeadLetters: c.KeepDeadLetters})
		return unless(err, message{"count": n})
	case "pause":
		_, err := queues.Pause(ctx, queue)
		return unless(err, message{})
	case "resume":
		_, err := queues.Resume(ctx, queue)
		return unless(err, message{})
	case "redrive":
		n, err := queues.RedriveDead(ctx, queue, switchyard.Redrive{All: true})
		return unless(err, message{"count": n})
	case "configure":
		_, err := queues.Update(ctx, queue, switchyard.QueueConfig{RateLimit: &c.RateLimit, RateBurst: c.RateBurst}, "rate_limit", "rate_burst")
		return unless(err, message{})
	case "counts":
		d, err := queues.Describe(ctx, queue)
		check(err)
		return message{"counts": message{"ready": d.Counts.Ready, "delayed": d.Counts.Delayed, "retrying": d.Counts.Retrying, "dead": d.Counts.Dead}}
	}
	return unless(fmt.Errorf("unknown op %q", c.Op), nil)
}

func tasks(c command) (tasks []switchyard.Task) {
	for _, t := range c.Tasks {
		var payload any = new(any)
		if t.Kind == "typed" {
			payload = new(typed)
		}
		check(json.Unmarshal(t.Payload, payload))
		task, err := switchyard.NewTask(t.Kind, payload)
		check(err)
		task.Timeout = t.Timeout.duration()
		task.FairnessKey = t.FairnessKey
		if t.OnFailure != "" {
			task.OnFailure = &switchyard.FailureHandler{Kind: t.OnFailure}
		}
		tasks = append(tasks, task)
	}
	return tasks
}

func work(client *switchyard.Client, c command) error {
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		log.Fatal("the suite has gone")
	}()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	options := switchyard.WorkerOptions{Concurrency: c.Slots, StopTimeout: c.StopTimeout.duration(), CancelTimeout: time.Second, TaskLogs: true}
	return switchyard.NewWorker(client, queue, handlers(client), options).Run(ctx)
}

func unless(err error, reply message) message {
	if err != nil {
		return message{"reason": switchyard.Reason(err), "error": err.Error()}
	}
	return reply
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
