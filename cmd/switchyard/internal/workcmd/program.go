package workcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/subprocess"
)

// program makes attempts by running the command.
type program struct {
	runner    *subprocess.Runner
	namespace string
	results   *results      // nil if outputs are not stored
	timeout   time.Duration // of a request
	taskLogs  bool
	stderr    io.Writer
}

func (p *program) attempt(ctx context.Context, job *switchyard.Job, stdout io.Writer) error {
	var result *cappedBuffer
	if p.results != nil {
		result = &cappedBuffer{limit: p.results.maxBytes(ctx)}
		stdout = io.MultiWriter(result, stdout)
	}
	said := &reports{ctx: ctx, job: job, timeout: p.timeout, warn: func(err error) {
		fmt.Fprintf(p.stderr, "switchyard: task %s: %s\n", job.ID, cli.Printable(err.Error(), cli.Unlimited))
	}}
	var keep func(string)
	if p.taskLogs {
		keep = func(line string) { job.Log(slog.LevelInfo, line) }
	}
	err := p.runner.Run(ctx, subprocess.Task{
		ID: job.ID, Kind: job.Kind, Queue: job.Queue, Namespace: p.namespace, Key: job.Key,
		Attempt: job.Attempt, MaxAttempts: job.MaxAttempts, Headers: job.Headers, Payload: job.Payload,
		Env: append(cli.TraceEnvironment(ctx), history(job)...), OnReport: said.take, OnLine: keep,
	}, stdout)
	said.finish()
	if f, ok := errors.AsType[*subprocess.Failure](err); ok {
		parts := switchyard.Failure{Type: said.errorType, Message: f.Text, Details: said.errorDetails}
		if f.TimedOut {
			parts = switchyard.Failure{Type: switchyard.FailureTimeout, Message: f.Text}
		}
		return &attemptError{text: f.Text, brief: cmp.Or(f.Status, f.Text), parts: parts, permanent: f.Permanent, temporary: f.Temporary}
	}
	if err == nil && result != nil {
		return p.results.set(job, result)
	}
	return err
}
