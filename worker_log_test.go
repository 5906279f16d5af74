package switchyard

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// logText is what was logged.
type logText struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logText) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logText) count(part string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), part)
}

// logToTest makes slog.Default() write to the returned text.
func logToTest(t *testing.T) *logText {
	l := &logText{}
	old := slog.Default()
	slog.SetDefault(slog.New(slog.NewTextHandler(l, nil)))
	t.Cleanup(func() { slog.SetDefault(old) })
	return l
}

func TestWorker_withoutOptionsLogsWhatGoesWrong(t *testing.T) {
	logged := logToTest(t)
	f := startFake(t)
	client := dialFake(t, f)
	mux := NewMux()
	mux.HandleFunc("fails", func(context.Context, *Job) error { return NotRetryable(errors.New("no such customer")) })
	mux.HandleFunc("panics", func(context.Context, *Job) error { panic("oh no") })
	for _, kind := range []string{"fails", "panics", "unknown"} {
		addTasks(t, client, 20, func(task *Task) { task.Kind, task.MaxAttempts = kind, 1 })
	}
	w := NewWorker(client, "q", mux, WorkerOptions{})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- w.Run(ctx) }()
	await.True(t, "all attempts have failed", func() bool { return w.Stats().Failed == 60 })
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
	for _, part := range []string{"no such customer", `panic="oh no"`, `no handler for the kind \"unknown\"`} {
		if n := logged.count(part); n != 1 {
			t.Errorf("%q is logged %d times, want once", part, n)
		}
	}
}

func TestWorker_logsThatThereIsNoServer(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		logged := logToTest(t)
		client := dialNobody(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var workers sync.WaitGroup
		defer workers.Wait()
		defer cancel()
		workers.Go(func() {
			if err := NewWorker(client, "q", NewMux(), WorkerOptions{}).Run(ctx); err != nil {
				t.Error(err)
			}
		})
		workers.Go(func() {
			if err := NewCallWorker(client, "q", nil, CallWorkerOptions{}).Run(ctx); err != nil {
				t.Error(err)
			}
		})
		await.True(t, "both workers say it", func() bool { return logged.count("cannot connect to the server") == 2 })
		if logged.count("connection error") < 2 {
			t.Error("the log does not name the cause")
		}
	})
}
