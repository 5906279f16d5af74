package worker

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/polling"
)

// A poll that fails may have leased tasks. The worker abandons it by its ID, so that they go back without losing an attempt.

const (
	// abandonAtStop is how long a worker that stops waits for that. It covers a change of master. Most polls have leased nothing, so
	// a server that is gone must not hold up every stop for long.
	abandonAtStop = 10 * time.Second
	// abandonMargin is the time that a poll promises for abandoning it, after it has timed out.
	abandonMargin = 15 * time.Second
)

// newPollID returns 96 random bits. The generator of package rand is seeded by the operating system.
func newPollID() string {
	var bits [12]byte
	binary.LittleEndian.PutUint64(bits[:], rand.Uint64())
	binary.LittleEndian.PutUint32(bits[8:], rand.Uint32())
	var id [16]byte
	base64.RawURLEncoding.Encode(id[:], bits[:])
	return string(id[:])
}

// lostPolls has the polls of one queue that are being abandoned. A goroutine sends them for as long as there are any.
type lostPolls struct {
	mu  sync.Mutex
	ids polling.Unanswered
	// sent is closed when that goroutine ends. It is nil before the first one.
	sent chan struct{}
}

// abandon gives up a poll in the background.
func (s *source) abandon(id string) {
	l := &s.lostPolls
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ids.Add(id)
	if len(l.ids) > 1 {
		return
	}
	sent := make(chan struct{})
	l.sent = sent
	running := &s.worker.results.running
	running.Add(1)
	go func() {
		defer running.Done()
		defer close(sent)
		for more := true; more; {
			more = l.remove(s.sendLostPolls())
		}
	}()
}

func (l *lostPolls) list() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.ids)
}

// remove reports whether any are left.
func (l *lostPolls) remove(ids []string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ids.Remove(ids)
	return len(l.ids) > 0
}

// sendLostPolls tries until the server has taken the polls or refused them for good, as an older one does. It returns them.
func (s *source) sendLostPolls() []string {
	w := s.worker
	tries := w.client.UrgentAttempts("abandon polls")
	for try := 1; ; try++ {
		// Each try has the newest ones too: while one partition is down, the others still release their tasks.
		ids := s.lostPolls.list()
		ctx, cancel := context.WithTimeout(w.results.ctx, min(w.client.TryTimeout(try), abandonAtStop))
		request := &v1.AbandonPollsRequest{Namespace: w.client.Namespace, Queue: s.queue, StickyWorker: w.opts.Sticky, PollIds: ids}
		// Every stop makes this call, so it uses the connection of the polls instead of opening another.
		err := w.client.Hot.Invoke(ctx, v1.TaskService_AbandonPolls_FullMethodName, request, &v1.AbandonPollsResponse{})
		cancel()
		if err == nil || !w.results.again(err) {
			tries.End(err)
			return ids
		}
		if !tries.Again(w.results.ctx, err) {
			return ids
		}
	}
}

// flushLostPolls waits until all lost polls are abandoned, or ctx ends. No poll must be running.
func (w *Worker) flushLostPolls(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, abandonAtStop)
	defer cancel()
	for _, s := range w.sources {
		if len(s.lostPolls.list()) == 0 {
			continue
		}
		select {
		case <-s.lostPolls.sent:
		case <-ctx.Done():
			w.log.Write(slog.LevelWarn, "abandon", "cannot abandon the last polls; if they were given tasks, these lose an attempt")
			return
		}
	}
}
