package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strconv"
	"time"

	"github.com/switchyard-dev/switchyard"
)

type record struct {
	Name   string    `json:"name"`
	Count  int       `json:"count"`
	Amount string    `json:"amount"`
	At     time.Time `json:"at"`
	Data   []byte    `json:"data"`
	Tags   []string  `json:"tags"`
}

type typed struct {
	Record record `json:"record"`
}

// arguments are those of all other kinds.
type arguments struct {
	Value                    any
	Details                  json.RawMessage
	Type, Message, File, How string
	Seconds                  seconds
	RetryAfter               seconds `json:"retry_after"`
}

func handlers(client *switchyard.Client) *switchyard.Mux {
	mux := switchyard.NewMux()
	switchyard.HandleResult(mux, "typed", func(_ context.Context, _ *switchyard.Job, t typed) (record, error) {
		t.Record.Tags = append([]string{}, t.Record.Tags...)
		return t.Record, nil
	})
	for _, kind := range []string{"echo", "throw", "fail", "snooze", "checkpoint", "sleep", "wait", "block", "crash", "poison", "gather"} {
		switchyard.HandleResult(mux, kind, handle)
	}
	switchyard.HandleResult(mux, "mourn", func(_ context.Context, job *switchyard.Job, input any) (message, error) {
		failed, err := job.Failed()
		return message{"input": input, "id": failed.ID, "kind": failed.Kind, "cause": failed.Cause, "type": failed.Failure.Type, "message": failed.Failure.Message}, err
	})
	switchyard.Handle(mux, "hold", func(_ context.Context, _ *switchyard.Job, a message) error {
		d, _ := switchyard.ParseRetryAfter(a["retry_after"].(string))
		if a["key"] == true {
			return switchyard.HoldFairnessKey(d)
		}
		return switchyard.HoldQueue(d)
	})
	switchyard.HandleResult(mux, "nest", func(ctx context.Context, _ *switchyard.Job, a message) (any, error) {
		return switchyard.AddAndAwaitJSON[any](ctx, client, queue, "echo", a)
	})
	switchyard.HandleResult(mux, "script", runScript)
	mux.HandleFunc("alert", func(_ context.Context, job *switchyard.Job) error {
		failed, err := job.Failed()
		return errors.Join(err, job.SetResultJSON(failed.Failure.Type))
	})
	if os.Getenv("CONFORMANCE_BATCHES") != "" {
		mux.Handle("batch", switchyard.BatchHandler(switchyard.BatchOptions{Size: 3, Wait: time.Hour, RetrySingly: true}, handleBatch))
	}
	return mux
}

func handleBatch(ctx context.Context, items []*switchyard.BatchItem) error {
	for _, item := range items {
		a, err := switchyard.DecodePayload[arguments](item.Job)
		if err != nil {
			return err
		}
		switch {
		case a.Message != "":
			return errors.New(a.Message)
		case a.Seconds != 0:
			return switchyard.Snooze(a.Seconds.duration())
		case a.File != "":
			item.Kind = "wait"
			_, err = handle(ctx, item.Job, a)
		}
		if err := errors.Join(err, item.SetResultJSON(len(items))); err != nil {
			return err
		}
	}
	return nil
}

func handle(ctx context.Context, job *switchyard.Job, a arguments) (any, error) {
	switch job.Kind {
	case "throw":
		return nil, errors.New(a.Message)
	case "fail":
		failure := &switchyard.Failure{Type: a.Type, Message: a.Message}
		if a.Details != nil {
			failure.Details = switchyard.Value{Data: a.Details, Format: switchyard.FormatJSON}
		}
		if a.RetryAfter > 0 {
			return nil, switchyard.RetryAfter(a.RetryAfter.duration(), failure)
		}
		return nil, switchyard.NotRetryable(failure)
	case "snooze":
		return nil, switchyard.Snooze(a.Seconds.duration())
	case "checkpoint":
		if job.Attempt == 1 {
			return nil, errors.Join(errors.New("saved"), switchyard.SaveCheckpoint(ctx, job, a.Value))
		}
		return switchyard.LoadCheckpoint[any](job)
	case "sleep":
		announce(job)
		return nil, sleep(ctx, a.Seconds.duration())
	case "wait":
		announce(job)
		for ctx.Err() == nil {
			if _, err := os.Stat(a.File); err == nil {
				return a.File, nil
			}
			_ = sleep(ctx, 20*time.Millisecond)
		}
		return nil, ctx.Err()
	case "block":
		time.Sleep(a.Seconds.duration())
	case "gather":
		return switchyard.ParentResults[any](ctx, job)
	case "poison":
		self, _ := os.FindProcess(os.Getpid())
		switch a.How {
		case "exit":
			os.Exit(3)
		case "kill":
			check(self.Kill())
		}
		select {}
	case "crash":
		if job.Attempt == 1 {
			panic("crash")
		}
	}
	return a.Value, nil
}

func announce(job *switchyard.Job) { job.SetProgress(0.5, strconv.Itoa(os.Getpid())) }

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
