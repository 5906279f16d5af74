//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

const ledgerQueue = "ledger"

// ledger adds tasks through every node to a queue without workers. So a loss shows, even of tasks that would have been done by now.
type ledger struct {
	r    *run
	stop func()

	mu sync.Mutex
	// entries are the acknowledged adds, without those whose loss was accepted.
	entries []ledgerEntry
}

type ledgerEntry struct {
	id           string
	began, ended time.Time
}

func (r *run) keepLedger() *ledger {
	ctx, cancel := context.WithCancel(r.ctx)
	var adding sync.WaitGroup
	l := &ledger{r: r, stop: func() { cancel(); adding.Wait() }}
	for _, n := range r.nodes {
		adding.Go(func() {
			for recorded.Pause(ctx, 200*time.Millisecond) {
				outcome := history.NewRecorder()
				c := recorded.New(n.conn, outcome, ledgerQueue, n.name)
				task := recorded.NewTask(10)
				began := time.Now()
				c.Limit = callTime
				_, _ = c.Add(ctx, []*v1.TaskSpec{task}) // The record says more.
				if _, added := firstAdd(outcome.Records(), 0); added {
					l.mu.Lock()
					l.entries = append(l.entries, ledgerEntry{task.GetId(), began, time.Now()})
					l.mu.Unlock()
				}
			}
		})
	}
	return l
}

// since returns the adds that began after a time.
func (l *ledger) since(t time.Time) []ledgerEntry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.entries), func(e ledgerEntry) bool { return e.began.Before(t) })
}

// grows waits for a new task.
func (l *ledger) grows() error {
	now := time.Now()
	return l.r.eventually(waitLimit, func() error {
		if len(l.since(now)) == 0 {
			return errors.New("no task is added")
		}
		return nil
	})
}

// spreads waits for a new task of which all nodes know.
func (l *ledger) spreads() error {
	defer recorded.Pause(l.r.ctx, knowTime)
	return inTurn(l.r.whole, l.grows)
}

// writeOff forgets the tasks that a copy from that time need not have.
func (l *ledger) writeOff(t time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = slices.DeleteFunc(l.entries, func(e ledgerEntry) bool { return e.ended.After(t) })
}

// complete looks up all tasks.
func (l *ledger) complete() error {
	var missing atomic.Int64
	var lookups errgroup.Group
	lookups.SetLimit(16)
	all := l.since(time.Time{})
	for _, e := range all {
		look := func(ctx context.Context, conn *grpc.ClientConn) error {
			_, err := v1.NewTaskServiceClient(conn).GetTask(ctx, &v1.GetTaskRequest{Queue: ledgerQueue, Id: e.id})
			if status.Code(err) == codes.NotFound {
				missing.Add(1)
				return nil
			}
			return err
		}
		lookups.Go(func() error { return l.r.eventually(waitLimit, func() error { return l.r.ask(l.r.ctx, look) }) })
	}
	if err := lookups.Wait(); err != nil || missing.Load() == 0 {
		return err
	}
	return fmt.Errorf("%d of %d acknowledged tasks are gone, and no operator has accepted that", missing.Load(), len(all))
}

// hasAlert wants an alert of a level whose code or text has the cause.
func (r *run) hasAlert(level, cause string) error {
	store, err := r.describe(r.ctx)
	if !slices.ContainsFunc(store.GetAlerts(), func(a *v1.StoreAlert) bool { return a.Level == level && strings.Contains(a.Code+a.Text, cause) }) {
		return errors.Join(fmt.Errorf("the store is %s, and no %s alert says %q: %v", store.GetLevel(), level, cause, store.GetAlerts()), err)
	}
	return nil
}

// alerts returns the step that waits for such an alert.
func (d *dba) alerts(level, cause string) func() error {
	return func() error { return d.eventually(waitLimit, func() error { return d.hasAlert(level, cause) }) }
}

// notReady returns the step that waits until the nodes name a cause at /readyz.
func (d *dba) notReady(nodes []*node, cause string) func() error {
	return func() error {
		return d.eventually(waitLimit, func() error {
			for _, n := range nodes {
				if code, text := n.get("/readyz"); code != http.StatusServiceUnavailable || !strings.Contains(text, cause) {
					return fmt.Errorf("/readyz of %s does not say %q: %d %s", n.name, cause, code, text)
				}
			}
			return nil
		})
	}
}

// stops returns the step that waits until the status is red, and it and all nodes name the cause.
func (d *dba) stops(cause string) func() error {
	return func() error { return inTurn(d.alerts("red", cause), d.notReady(d.nodes, cause)) }
}

// loses returns the step after the database has gone back to an earlier state. The cluster must stop, and stay stopped whichever
// nodes restart, until the operator accepts the loss.
func (d *dba) loses(has taken) func() error {
	return func() error {
		if err := d.stops("has lost commits")(); err != nil {
			return errors.Join(err, d.ledger.complete())
		}
		stopped := time.Now()
		for _, n := range d.shuffled()[:d.rnd.IntN(len(d.nodes)+1)] {
			if err := d.bounce(n); err != nil {
				return err
			}
		}
		// This is long enough for any node to take over.
		for end := time.Now().Add(3 * time.Second); time.Now().Before(end); recorded.Pause(d.ctx, 200*time.Millisecond) {
			if store, err := d.describe(d.ctx); err == nil && store.GetLevel() != "red" {
				return fmt.Errorf("the store is %s before the loss was accepted", store.GetLevel())
			}
		}
		if added := d.ledger.since(stopped); len(added) > 0 {
			return fmt.Errorf("%d tasks were acknowledged before the loss was accepted", len(added))
		}
		d.load.abort()
		d.ledger.writeOff(time.Now().Add(time.Duration(has.began - d.recorder.Now())))
		d.goOnFrom(has, []string{"accept-loss", "declare-restore"}[d.rnd.IntN(2)], d.primary.URL())
		return nil
	}
}
