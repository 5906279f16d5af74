//go:build linux

package kubernetes

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// load adds tasks through the service for clients. Those of the queue "kept" stay in the store until the end.
type load struct {
	c      *cluster
	client *switchyard.Client
	stop   func()

	pending       sync.Map // payloads that were acknowledged
	handled       sync.Map
	added, failed atomic.Int64
	slowest       time.Duration
}

func (c *cluster) dial() *switchyard.Client {
	options := []switchyard.DialOption{switchyard.WithAPIKey(c.files["Secret/sy"]["root-key"]), switchyard.WithLogger(slog.New(slog.DiscardHandler))}
	if files := c.files["Secret/sy-client-tls"]; files != nil {
		pair, err := tls.X509KeyPair([]byte(files["tls.crt"]), []byte(files["tls.key"]))
		require.NoError(c.t, err)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(files["ca.crt"]))
		options = append(options, switchyard.WithTLS(&tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots}))
	}
	client, err := switchyard.Dial("127.0.0.1:7480", options...)
	require.NoError(c.t, err)
	c.t.Cleanup(func() { client.Close() })
	return client
}

func (c *cluster) startLoad() *load {
	l := &load{c: c, client: c.dial()}
	ctx, cancel := context.WithCancel(c.t.Context())
	var adding sync.WaitGroup
	adding.Go(func() {
		for i := 0; pace.Sleep(ctx, 5*time.Millisecond); i++ {
			payload, began := fmt.Sprint(i), time.Now()
			if _, err := l.client.Add(c.t.Context(), []string{"live", "kept"}[i%2], switchyard.Task{Kind: "test", Payload: []byte(payload)}); err != nil {
				if l.failed.Add(1) <= 3 {
					c.t.Log("an add failed:", err)
				}
				continue
			}
			l.pending.Store(payload, true)
			l.added.Add(1)
			l.slowest = max(l.slowest, time.Since(began))
		}
	})
	l.stop = func() { cancel(); adding.Wait() }
	c.t.Cleanup(l.stop)
	l.progress()
	return l
}

func (l *load) work(queue string) {
	handler := switchyard.HandlerFunc(func(_ context.Context, job *switchyard.Job) error {
		l.handled.Store(string(job.Payload), true)
		return nil
	})
	var working sync.WaitGroup
	working.Go(func() {
		if err := switchyard.NewWorker(l.client, queue, handler, switchyard.WorkerOptions{Concurrency: 32}).Run(l.c.t.Context()); err != nil && l.c.t.Context().Err() == nil {
			l.c.t.Errorf("the worker of %s has ended: %v", queue, err)
		}
	})
	l.c.t.Cleanup(working.Wait)
}

// progress waits until more tasks have been acknowledged.
func (l *load) progress() {
	l.c.t.Helper()
	want := l.added.Load() + 50
	eventually(l.c.t, "adds succeed", func() error {
		if got := l.added.Load(); got < want {
			return fmt.Errorf("%d of %d", got, want)
		}
		return nil
	})
}

// verify stops adding, and waits until every acknowledged task has been handled.
func (l *load) verify(unworked ...string) {
	l.c.t.Helper()
	l.stop()
	for _, queue := range unworked {
		l.work(queue)
	}
	eventually(l.c.t, "no acknowledged task is lost", func() error {
		for payload := range l.pending.Range {
			if _, ok := l.handled.Load(payload); !ok {
				return fmt.Errorf("task %s is missing", payload)
			}
		}
		return nil
	})
	l.c.t.Logf("%d adds were acknowledged and %d failed; the slowest took %v", l.added.Load(), l.failed.Load(), l.slowest)
}
