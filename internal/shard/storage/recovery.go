package storage

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// Intervals of the recovery tasks.
const (
	recoveryEvery = 500 * time.Millisecond
	// heardTime is how long a RECEIVING bucket may go without a message before its source is asked.
	heardTime = 3 * time.Second
	// collectAfter is how long a SENT bucket keeps its rows after the destination has
	// confirmed that it owns it. forgetAfter is how long an ABSENT bucket still refers callers
	// to its new place.
	collectAfter = 500 * time.Millisecond
	forgetAfter  = time.Minute
	// recoveryTime limits one message of a recovery task.
	recoveryTime = 3 * time.Second
	// maxAsked is how many replica sets are asked at the same time about one transfer.
	maxAsked = 64
)

// recoveryTasks is what a master remembers about moves on which no call of SendBuckets works. It
// is in memory only: a new master starts without it, and at worst repeats a question or waits a
// little longer.
type recoveryTasks struct {
	wake chan struct{}
	// reorder puts the chunks of RECEIVING buckets in order.
	reorder reorderBuffer

	mu sync.Mutex
	// heardAt is when the last message for a RECEIVING bucket arrived.
	heardAt map[shard.BucketID]time.Time
	// tookAt is when the destination confirmed that it owns a SENT bucket.
	tookAt map[shard.BucketID]tookNote
	// goneAt is when a bucket was first seen ABSENT with a destination.
	goneAt map[shard.BucketID]time.Time
	// running are the tasks under way. There is one of each key at most, which bounds them: three
	// for each other replica set, and two more.
	running map[recoveryKey]bool
	group   sync.WaitGroup // of running
	warned  time.Time
}

type tookNote struct {
	transfer uint64
	at       time.Time
}

func (c *recoveryTasks) init() {
	c.wake = make(chan struct{}, 1)
	c.heardAt, c.tookAt, c.goneAt = map[shard.BucketID]time.Time{}, map[shard.BucketID]tookNote{}, map[shard.BucketID]time.Time{}
	c.running = map[recoveryKey]bool{}
}

func (c *recoveryTasks) heard(items []stepItem) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, it := range items {
		c.heardAt[it.bucket] = now
	}
}

func (c *recoveryTasks) took(b shard.BucketID, transfer uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// A repeated confirmation must not restart collectAfter.
	if c.tookAt[b].transfer != transfer {
		c.tookAt[b] = tookNote{transfer, time.Now()}
	}
}

// wake runs the recovery tasks without waiting for the next tick.
func (s *Storage) wake() {
	select {
	case s.recovery.wake <- struct{}{}:
	default:
	}
}

// runRecovery runs the recovery tasks while this member is the master.
func (s *Storage) runRecovery(ctx context.Context) {
	defer s.recovery.group.Wait()
	t := cadence.Next(recoveryEvery)
	for {
		// The ticker is what guarantees progress. wake only makes it faster, so a lost signal
		// does no harm.
		select {
		case <-ctx.Done():
			return
		case <-t:
			t = cadence.Next(recoveryEvery)
		case <-s.recovery.wake:
		}
		if s.Status().State == engine.Master && s.Fenced() == nil {
			s.lookAfterRows(ctx)
		}
	}
}

// recoveryKey groups rows that can be handled with one command or message.
type recoveryKey struct {
	task shard.RecoveryTask
	peer string
}

// lookAfterRows brings moves to an end on which no call of SendBuckets works: because their master
// was lost, the other side did not answer, or only the cleaning up is left. It starts the tasks for
// that and does not wait for them.
func (s *Storage) lookAfterRows(ctx context.Context) {
	lists := map[recoveryKey][]stepItem{}
	now := time.Now()
	rows := s.table.special()
	s.recovery.mu.Lock()
	// A bucket that has returned begins anew when it leaves the next time.
	maps.DeleteFunc(s.recovery.goneAt, func(b shard.BucketID, _ time.Time) bool {
		row, special := rows[b]
		return !special || row.RecoveryTask(false) != shard.RecoverForget
	})
	for b, row := range rows {
		// A transfer is live if somebody else is taking care of it. For the destination, that is
		// the source as long as its messages arrive. For the source, it is a call of SendBuckets on
		// this member: one that ran on an earlier master ended with its mastership. A new master
		// has heard nothing yet, so it asks at once, which is harmless.
		live := false
		switch {
		case row.State == shard.Receiving:
			live = now.Sub(s.recovery.heardAt[b]) < heardTime
		case row.Moving(), row.State == shard.Sent:
			live = s.captures.works(b, row.Transfer)
		}
		task := row.RecoveryTask(live)
		if task == shard.RecoverNone {
			continue
		}
		key := recoveryKey{task, row.Peer}
		// These concern this replica set alone, so the buckets of all peers share one command.
		if task == shard.RecoverDelete || task == shard.RecoverForget {
			key.peer = ""
		}
		if task == shard.RecoverForget {
			// The time is known only to this master. A new one begins again, so routers can find
			// the bucket's new place a little longer.
			if s.recovery.goneAt[b].IsZero() {
				s.recovery.goneAt[b] = now
			}
			if now.Sub(s.recovery.goneAt[b]) < forgetAfter {
				continue
			}
		}
		// The others follow with the next tick.
		if len(lists[key]) < maxList {
			lists[key] = append(lists[key], stepItem{bucket: b, transfer: row.Transfer})
		}
	}
	// Without this, the maps would grow with every bucket that ever moved.
	for b := range s.recovery.heardAt {
		if rows[b].State != shard.Receiving {
			delete(s.recovery.heardAt, b)
		}
	}
	for b, n := range s.recovery.tookAt {
		if rows[b].State != shard.Sent || rows[b].Transfer != n.transfer {
			delete(s.recovery.tookAt, b)
		}
	}
	// A task that waits for a peer must not keep the next rounds from working for the others. The
	// buckets that it is not working on yet wait for it, so that a silent peer gets one message at a
	// time.
	maps.DeleteFunc(lists, func(key recoveryKey, _ []stepItem) bool { return s.recovery.running[key] })
	for key := range lists {
		s.recovery.running[key] = true
	}
	s.recovery.mu.Unlock()
	s.recovery.reorder.forget(func(b shard.BucketID) bool { return s.table.load(b).state() == shard.Receiving })
	for key, items := range lists {
		s.recovery.group.Go(func() {
			if err := s.recoveryTask(ctx, key, items); err != nil && ctx.Err() == nil {
				s.warn(key, len(items), err)
			}
			s.recovery.mu.Lock()
			delete(s.recovery.running, key)
			s.recovery.mu.Unlock()
		})
	}
}

// warn logs errors of recovery tasks, at most one every ten seconds.
func (s *Storage) warn(key recoveryKey, n int, err error) {
	s.recovery.mu.Lock()
	defer s.recovery.mu.Unlock()
	// A peer that is down fails every task, twice a second.
	if now := time.Now(); now.Sub(s.recovery.warned) > 10*time.Second {
		s.recovery.warned = now
		s.opts.Logger.Warn("moves cannot be finished yet", "replica_set", s.opts.ReplicaSet, "peer", key.peer, "what", key.task.String(), "buckets", n, "err", err)
	}
}

func (s *Storage) recoveryTask(ctx context.Context, key recoveryKey, items []stepItem) error {
	ctx, cancel := context.WithTimeout(ctx, 2*recoveryTime)
	defer cancel()
	switch key.task {
	case shard.RecoverAbort:
		if _, err := s.propose(ctx, step{kind: shard.EventAbort, items: items}); err != nil {
			return err
		}
		// If this message gets lost, the destination asks.
		_, err := s.deliverItems(ctx, v1.TransferKind_TRANSFER_KIND_DROP, key.peer, items)
		return err
	case shard.RecoverCommit:
		return s.recoverByCommit(ctx, key.peer, items)
	case shard.RecoverAsk:
		return s.recoverByAsking(ctx, key.peer, items)
	case shard.RecoverDelete:
		_, err := s.propose(ctx, step{kind: shard.EventDeleted, items: items})
		return s.collectFailed(items, err)
	case shard.RecoverForget:
		_, err := s.propose(ctx, step{kind: shard.EventForget, items: items})
		return err
	}
	return nil
}

// collectFailed reports an error of cleaning up after moves. The alert lasts for as long as the attempts keep failing.
func (s *Storage) collectFailed(items []stepItem, err error) error {
	// After a change of master, the new one cleans up.
	if err == nil || s.Status().State != engine.Master {
		return err
	}
	failed := &shard.Error{Code: shard.BucketGC, Bucket: items[0].bucket, ReplicaSet: s.opts.ReplicaSet, Err: err}
	s.alerts.set("collect", 3*recoveryTime, alertYellow, shard.BucketGC, failed.Error())
	return failed
}

func (s *Storage) deliverItems(ctx context.Context, kind v1.TransferKind, to string, items []stepItem) (*v1.TransferResponse, error) {
	if s.opts.Link == nil {
		return nil, &shard.Error{Code: shard.NoSuchReplicaSet, ReplicaSet: to, Reason: "this storage has no transport to other replica sets"}
	}
	req := s.message(kind, to)
	for _, it := range items {
		if kind == v1.TransferKind_TRANSFER_KIND_COMMIT {
			req.Items = append(req.Items, s.commitItem(it.bucket, it.transfer))
			continue
		}
		req.Items = append(req.Items, &v1.TransferRequest_Item{Bucket: uint32(it.bucket), Transfer: it.transfer})
	}
	return s.deliver(ctx, req, recoveryTime, nil)
}

// recoverByCommit repeats to a destination that it owns buckets, until it confirms. When
// collectAfter has passed since then, the buckets become GARBAGE here.
func (s *Storage) recoverByCommit(ctx context.Context, peer string, items []stepItem) error {
	var tell, collect []stepItem
	s.recovery.mu.Lock()
	for _, it := range items {
		switch n := s.recovery.tookAt[it.bucket]; {
		case n.transfer != it.transfer:
			tell = append(tell, it)
		case time.Since(n.at) >= collectAfter:
			collect = append(collect, it)
		}
	}
	s.recovery.mu.Unlock()
	if len(collect) > 0 {
		if _, err := s.propose(ctx, step{kind: shard.EventCollect, items: collect}); err != nil {
			return s.collectFailed(collect, err)
		}
		// The rows can be deleted right away.
		s.wake()
	}
	if len(tell) == 0 {
		return nil
	}
	resp, err := s.deliverItems(ctx, v1.TransferKind_TRANSFER_KIND_COMMIT, peer, tell)
	if err != nil {
		return err
	}
	var refused []stepItem
	for i, it := range tell {
		r := resp.GetReplies()[i]
		// An error concerns one bucket only, and must not keep the others from being finished.
		if r.GetError() != nil {
			err = replyError(it.bucket, peer, r)
			continue
		}
		// The row is read again, because the bucket may have changed while the message was
		// on its way.
		ev, do, bad := s.table.row(it.bucket).OnReply(it.bucket, it.transfer, reply(r))
		switch {
		case bad != nil:
			err = bad
		// The bucket is not collected yet, only its time begins.
		case do && ev.Kind == shard.EventCollect:
			s.recovery.took(it.bucket, it.transfer)
		case do && ev.Kind == shard.EventTakeBack:
			refused = append(refused, it)
		}
	}
	return errors.Join(err, s.takeBack(ctx, peer, refused))
}

// recoverByAsking asks the source what became of transfers of which nothing has been heard
// for a while.
func (s *Storage) recoverByAsking(ctx context.Context, source string, items []stepItem) error {
	resp, err := s.deliverItems(ctx, v1.TransferKind_TRANSFER_KIND_ASK, source, items)
	if err != nil {
		return err
	}
	var unknown []stepItem
	events := map[shard.EventKind][]stepItem{}
	// The answers "sent" and "over" are final, so they can be acted on whenever they arrive. While
	// the source says that the transfer is live, there is nothing to do.
	for i, it := range items {
		r := resp.GetReplies()[i]
		v := shard.TransferOutcome(r.GetOutcome())
		if ev, do := shard.OnOutcome(it.bucket, it.transfer, v, reply(r).Taken); do {
			it.taken = ev.Taken
			events[ev.Kind] = append(events[ev.Kind], it)
		} else if v == shard.TransferUnknown {
			unknown = append(unknown, it)
		}
	}
	// A source that does not know its own transfer has lost data. The rows here may then be the
	// last copy, so they are not dropped unless another replica set has seen a later transfer of
	// the bucket, which proves that this one ended.
	if len(unknown) > 0 {
		var over []stepItem
		if over, err = s.overElsewhere(ctx, source, unknown); len(over) > 0 {
			events[shard.EventDrop] = append(events[shard.EventDrop], over...)
		}
		s.opts.Logger.Error("buckets are RECEIVING, but their source has no record of the move; investigate before deleting anything", "replica_set", s.opts.ReplicaSet, "source", source, "buckets", len(unknown))
	}
	// What was learned is logged even if some replica sets have not answered.
	for kind, list := range events {
		if _, err := s.propose(ctx, step{kind: kind, items: list}); err != nil {
			return err
		}
	}
	return err
}

// overElsewhere asks all replica sets but source about transfers, and returns those that one of them
// knows to be over. The error is that of a replica set that did not answer.
func (s *Storage) overElsewhere(ctx context.Context, source string, items []stepItem) (over []stepItem, err error) {
	var mu sync.Mutex
	found := make([]bool, len(items))
	// In parallel, because those that are silent would otherwise use up the time of the others.
	var group errgroup.Group
	group.SetLimit(maxAsked)
	for _, other := range s.opts.Link.ReplicaSets() {
		if other == source || other == s.opts.ReplicaSet {
			continue
		}
		group.Go(func() error {
			resp, err := s.deliverItems(ctx, v1.TransferKind_TRANSFER_KIND_ASK, other, items)
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			for i := range items {
				found[i] = found[i] || shard.TransferOutcome(resp.GetReplies()[i].GetOutcome()) == shard.TransferOver
			}
			return nil
		})
	}
	err = group.Wait()
	for i, it := range items {
		if found[i] {
			over = append(over, it)
		}
	}
	return over, err
}
