package raftengine

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// Raft sends entries to the replicas only after StoreLogs has returned. So that a command takes the time of one
// sync and not of two, a master returns before its sync has ended. Raft then counts a copy that a power failure
// could still erase. Three rules keep it from acting on that:
//
//   - The transport holds back a replica's answer until the master has synced the same entries (AwaitSynced).
//   - Whatever could be committed without such an answer is synced first: the entries of a sole voter, and
//     changes of the members together with everything before them (syncsInParallel).
//   - A member enters no new term before its sync has ended (fatalStable.SetUint64). As a replica it would
//     confirm the entries that it finds in its log, without storing them again.
//
// So Raft's commit index never passes what the master and a majority have synced. Applying, acknowledging,
// snapshots and the note of what is committed all follow that index, and need no rules of their own.

// parallelSync is a sync of the entries from first onwards. err is set before done is closed.
type parallelSync struct {
	first uint64
	done  chan struct{}
	err   error
}

// store appends entries to the log. They are durable when it returns, or when AwaitSynced does.
func (t *timedLog) store(logs []*raft.Log) error {
	// AwaitSynced knows only the latest sync, so the one before it must have succeeded by now.
	if err := t.finishSync(); err != nil {
		return err
	}
	start, n := time.Now(), len(logs)
	if !t.syncsInParallel(logs) {
		if !t.several.Load() {
			t.e.queue.beginSync()
		}
		defer func() { t.e.metrics.append(n, time.Since(start)) }()
		return t.logStore.StoreLogs(logs)
	}
	if err := t.e.wal.Append(logs); err != nil {
		return err
	}
	s := &parallelSync{first: logs[0].Index, done: make(chan struct{})}
	// This must precede the return. From then on Raft sends the entries, and an answer that found the previous sync
	// here would not be held back.
	t.syncing.Store(s)
	// The next commands gather in the queue. If Raft had them, it would wait above with the first one, and
	// could not commit anything meanwhile.
	t.e.queue.hold()
	t.e.queue.beginRound(logs)
	t.e.background.Go(func() {
		t.runSync(s)
		t.e.metrics.append(n, time.Since(start))
	})
	return nil
}

// syncsInParallel reports whether entries may be sent before they are synced. It runs on Raft's main goroutine,
// so neither the state nor the members change meanwhile.
func (t *timedLog) syncsInParallel(logs []*raft.Log) bool {
	e := t.e
	// With any other durability, StoreLogs does not wait for a sync, so there is nothing to overlap.
	if !t.several.Load() || e.wal == nil || e.opts.Durability != Fsync {
		return false
	}
	r := e.raftUp.Load()
	return r != nil && r.State() == raft.Leader && !e.alone() &&
		!slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type != raft.LogCommand })
}

func (t *timedLog) runSync(s *parallelSync) {
	// Raft is not waiting here, so without a timer of its own a stalled disk would go unnoticed.
	t.syncTimer.begin()
	s.err = t.Sync()
	t.syncTimer.end()
	if s.err != nil {
		// StoreLogs has already reported success, and there may be no later call to return the error from.
		t.e.fail(fmt.Errorf("log: %w", s.err))
	}
	close(s.done)
	t.e.queue.release()
}

// finishSync waits until no sync is under way.
func (t *timedLog) finishSync() error { return t.e.AwaitSynced(context.Background(), math.MaxUint64) }

func (e *Engine) AwaitSynced(ctx context.Context, index uint64) error {
	// Only the latest sync matters, because it began after all earlier ones had succeeded.
	s := e.log.syncing.Load()
	if s == nil || index < s.first {
		return nil
	}
	select {
	case <-s.done:
		return s.err
	case <-ctx.Done():
		return ctx.Err()
	}
}
