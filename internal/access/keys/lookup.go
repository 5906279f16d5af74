package keys

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// lookupTime bounds how long a call with an unknown key waits for the store.
	lookupTime = 3 * time.Second
	// maxLookups limits the calls that wait, because anybody can make them.
	maxLookups = 256
	// maxSettled limits the IDs that are remembered as looked up.
	maxSettled = 1024
)

// lookups lets calls with unknown keys share the next read of the store.
type lookups struct {
	wanted chan struct{} // asks for an early read

	mu      sync.Mutex
	next    *reading // has not begun yet
	waiting int
	// A key is stored before anybody has it, so until a restore a second lookup of its ID would find nothing new.
	settled map[string]bool
}

type reading struct {
	done chan struct{}
	err  error
}

func newLookups() *lookups {
	return &lookups{wanted: make(chan struct{}, 1), next: &reading{done: make(chan struct{})}, settled: map[string]bool{}}
}

// LookFor waits until the directory has the key with this ID if the store has it, and reports
// whether that is certain. It needs Follow to run.
func (s *Service) LookFor(ctx context.Context, id string) bool { return s.lookups.wait(ctx, id) }

// StoreRestored makes LookFor ask the store again, since a backup may have brought keys that it did not find.
func (s *Service) StoreRestored() { s.lookups.forget() }

func (l *lookups) forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.settled = map[string]bool{}
}

func (l *lookups) wait(ctx context.Context, id string) (ok bool) {
	l.mu.Lock()
	settled := l.settled // A lookup that began before forget must settle nothing after it.
	if ok = settled[id]; ok || l.waiting >= maxLookups {
		l.mu.Unlock()
		return ok
	}
	l.waiting++
	r := l.next
	l.mu.Unlock()
	select {
	case l.wanted <- struct{}{}:
	default:
	}
	select {
	case <-r.done:
		ok = r.err == nil
	case <-ctx.Done():
	case <-time.After(lookupTime):
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting--
	if ok {
		if len(settled) >= maxSettled {
			clear(settled)
		}
		settled[strings.Clone(id)] = true
	}
	return ok
}

// serve calls read until ctx ends: every readEvery, or after readPause if a call waits or the read has failed.
func (l *lookups) serve(ctx context.Context, read func() error) {
	for {
		l.mu.Lock()
		r := l.next
		l.next = &reading{done: make(chan struct{})}
		l.mu.Unlock()
		r.err = read()
		close(r.done)
		due := cadence.Next(readEvery)
		if !pace.Sleep(ctx, readPause) {
			return
		}
		if r.err != nil {
			continue
		}
		select {
		case <-due:
		case <-l.wanted:
		case <-ctx.Done():
			return
		}
	}
}
