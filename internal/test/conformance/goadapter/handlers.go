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
	Value               any
	Details             json.RawMessage
	Type, Message, File string
	Seconds             seconds
	RetryAfter          seconds `json:"retry_after"`
}

func handlers() *switchyard.Mux {
	mux := switchyard.NewMux()
	switchyard.HandleResult(mux, "typed", func(_ context.Context, _ *switchyard.Job, t typed) (record, error) {
		t.Record.Tags = append([]string{}, t.Record.Tags...)
		return t.Record, nil
	})
	for _, kind := range []string{"echo", "throw", "fail", "snooze", "checkpoint", "sleep", "wait", "block", "crash"} {
		switchyard.HandleResult(mux, kind, handle)
	}
	return mux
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
