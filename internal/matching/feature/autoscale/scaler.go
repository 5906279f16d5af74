package autoscale

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/autoscale/scaling"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

const (
	// scalePause is the least time between two looks at what was added.
	scalePause = 100 * time.Millisecond
	// askTimeout bounds a call to one partition.
	askTimeout = 5 * time.Second
	// missedRounds is after how many rounds a partition that does not answer is
	// looked up in the store.
	missedRounds = 2
	// backlogInterval is the default of Scaling.BacklogInterval.
	backlogInterval = 5 * time.Second
)

// scaler runs the manager of a root's queue. Its goroutine lives as long as the
// partition is in memory.
type scaler struct {
	root   Root
	svc    *Service
	adds   atomic.Int64 // tasks taken since the last look
	news   atomic.Bool  // the queue's row has changed
	write  atomic.Int32 // the write count in effect
	status atomic.Pointer[v1.QueueScalingStatus]
	rounds atomic.Int64 // of questions
	signal chan struct{}

	// Of the goroutine only.
	m      *scaling.Manager
	state  []byte // as it is in the queue's row
	missed map[int32]int
	// eager is set while the backlogs are needed but unknown.
	eager   bool
	told    []byte // the backlogs that clients were told of last
	toldVer int64  // and their version
}

func (s *scaler) ring() {
	select {
	case s.signal <- struct{}{}:
	default:
	}
}

func (s *scaler) run(ctx context.Context) {
	defer s.svc.Hide(background.QueueOf(s.root.ID()))
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		wait := s.step(ctx)
		pause := time.NewTimer(scalePause)
		select {
		case <-pause.C:
		case <-ctx.Done():
			pause.Stop()
			return
		}
		timer.Reset(wait)
		select {
		case <-timer.C:
		case <-s.signal:
		case <-ctx.Done():
			return
		}
	}
}

// step does what is due, and returns the time until the next step.
func (s *scaler) step(ctx context.Context) time.Duration {
	const long, again, shown = time.Hour, time.Second, 5 * time.Second
	due := false
	if s.news.Swap(false) {
		row, err := s.svc.GetRow(ctx, s.root.ID().Namespace, s.root.ID().Queue)
		if err != nil {
			s.news.Store(true)
			return again
		}
		due = s.take(row)
	}
	if s.m == nil {
		return long
	}
	now := s.svc.Monotonic()
	if s.m.Observe(now, int(s.adds.Swap(0))) {
		due = true
	}
	if at, ok := s.m.Wake(); ok && (now >= at || s.eager) {
		s.eager = false
		s.round(ctx)
		s.rounds.Add(1)
		due = true
	}
	if due {
		s.change(ctx)
	}
	s.tell()
	at, ok := s.m.Wake()
	switch {
	case !ok:
		return long
	case s.eager:
		return 0
	}
	wait := time.Duration(max(at-s.svc.Monotonic(), 0))
	if s.status.Load().GetAddRate() > 0 {
		wait = min(wait, shown) // the rate falls even if nothing happens
	}
	return wait
}

// take applies the queue's row, and reports whether a change may be due.
func (s *scaler) take(row *v1.StoredQueue) bool {
	set := queuerow.ScalingSettings(row, s.svc.options.Partitions)
	pace := s.svc.options.Scaling
	set.Interval, set.DrainBuffer, set.Cooldown = pace.Interval, pace.DrainBuffer, pace.Cooldown
	if set.BacklogCap > 0 && set.Mode == scaling.On {
		often := cmp.Or(pace.BacklogInterval, backlogInterval)
		set.Interval = min(cmp.Or(set.Interval, often), often)
	}
	now := s.svc.Monotonic()
	var err error
	if s.m == nil || !bytes.Equal(s.state, row.GetScalingState()) {
		// This is the first state, or another owner has changed it.
		var m *scaling.Manager
		if m, err = scaling.New(set, row.GetScalingState(), now, rand.Uint64()); err == nil {
			s.m, s.state = m, row.GetScalingState()
			s.eager = m.Counts().BacklogCap > 0
		}
	} else {
		err = s.m.Configure(set, now)
	}
	if err != nil {
		s.svc.Log.Error("cannot manage the partitions of a queue", "queue", s.root.ID().String(), "err", err)
	}
	return err == nil
}

// tell publishes the status and the metrics.
func (s *scaler) tell() {
	c := s.m.Counts()
	if !c.Managed() {
		c.Write = s.root.Counts().GetWrite()
		c.Read = s.root.Counts().GetRead()
	}
	s.write.Store(c.Write)
	st := &v1.QueueScalingStatus{AddRate: s.m.Rate(s.svc.Monotonic())}
	st.Target, st.Largest, st.ShadowTarget = s.m.Targets()
	s.status.Store(st)
	s.svc.show(s.root.ID(), st, c)
}

// round collects a report from each partition.
func (s *scaler) round(ctx context.Context) {
	svc := s.svc
	read := s.m.Round(svc.Monotonic(), rand.Uint64())
	counts := s.counts()
	reports := make([]*scaling.Report, read)
	missed := make([]bool, read)
	var silent atomic.Bool
	var g errgroup.Group
	g.SetLimit(background.FanOut)
	for n := range read {
		draining := s.m.Draining(svc.Monotonic(), n)
		look := s.missed[n] >= missedRounds
		g.Go(func() (err error) {
			defer svc.Catch(&err)
			ctx, cancel := context.WithTimeout(ctx, askTimeout)
			defer cancel()
			r, err := svc.askPartition(ctx, s.root.ID().Sibling(n), counts, draining, look, &silent)
			if err != nil {
				missed[n] = true
				svc.Log.Debug("a partition did not report its state", "partition", s.root.ID().Sibling(n).String(), "err", err)
			}
			reports[n] = r
			return nil // the others are asked all the same
		})
	}
	_ = g.Wait() // no task returns an error
	if ctx.Err() != nil {
		return
	}
	before := s.missed
	s.missed = map[int32]int{}
	now := svc.Monotonic()
	for n, r := range reports {
		if r != nil {
			s.m.Answer(now, *r)
		}
		if missed[n] {
			s.missed[int32(n)] = before[int32(n)] + 1
		}
	}
	// Under a new placement, adds would wait until the silent partitions have confirmed it.
	if !silent.Load() && len(s.missed) == 0 {
		s.tellBacklogs(ctx)
	}
}

// counts returns the current counts in their wire form.
func (s *scaler) counts() *v1.PartitionCounts {
	c := s.m.Counts()
	return queuerow.CountsProto(c, max(s.toldVer, c.Version))
}

// tellBacklogs brings new backlogs to all partitions in memory, for their clients.
func (s *scaler) tellBacklogs(ctx context.Context) {
	svc, c := s.svc, s.m.Counts()
	if !c.Managed() || bytes.Equal(c.Backlog, s.told) || !s.place(ctx, c) {
		return
	}
	s.told, s.toldVer = c.Backlog, max(svc.Now(), s.toldVer+1, c.Version)
	counts := s.counts()
	s.root.LearnCounts(counts)
	// The next round repeats what fails.
	_ = background.Each(svc.Node, background.Siblings(s.root.ID(), 1, c.Read), func(n int32, id routing.Partition) error {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		peer, _, err := svc.Peers.Owner(id)
		if err == nil {
			_, err = peer.PublishCounts(ctx, &v1.PublishCountsRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: n, Counts: counts})
		}
		return err
	})
}

var errSamePlacement = errors.New("matching: the placement stays as it is")

// place stores the placement that follows from new backlogs, and reports whether the queue's row has it.
func (s *scaler) place(ctx context.Context, c scaling.Counts) bool {
	svc := s.svc
	ctx, cancel := context.WithTimeout(ctx, background.StoreTimeout)
	defer cancel()
	_, err := svc.ChangeRow(ctx, s.root.ID().Namespace, s.root.ID().Queue, func(q *v1.StoredQueue) error {
		if !bytes.Equal(q.GetScalingState(), s.state) || q.GetDeleting() {
			return errScalingMoved
		}
		if !queuerow.SetPlacement(q, c.Write, c.Backlog, c.BacklogCap, svc.Now()) {
			return errSamePlacement
		}
		return nil
	})
	return err == nil || err == errSamePlacement
}

// askPartition sends a partition the counts and returns its report. One that is not in
// memory, or was not reached for long (look), is looked up in the store; one that is
// to be emptied (draining) is dropped if it is empty. silent is set if its owner does not answer.
func (svc *Service) askPartition(ctx context.Context, id routing.Partition, counts *v1.PartitionCounts, draining, look bool, silent *atomic.Bool) (*scaling.Report, error) {
	r := &scaling.Report{Partition: id.Number, Read: counts.GetRead(), Write: counts.GetWrite(), Version: counts.GetVersion()}
	peer, _, err := svc.Peers.Owner(id)
	if err == nil {
		var resp *v1.PublishCountsResponse
		req := &v1.PublishCountsRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: id.Number, Counts: counts}
		if resp, err = peer.PublishCounts(ctx, req); err == nil && resp.GetWasLoaded() {
			r.Backlog, r.Added = resp.GetBacklog(), resp.GetAdded()
			if draining && resp.GetDrained() {
				left, err := svc.RetirePartition(ctx, id)
				if err != nil {
					return nil, err
				}
				r.Empty = left == 0
			}
			return r, nil
		}
	}
	if err != nil {
		silent.Store(true)
	}
	if err != nil && !look {
		return nil, err
	}
	m, ok, err := svc.StoredMeta(ctx, id)
	if err != nil {
		return nil, err
	}
	r.Backlog = m.Counts.Fresh
	if !draining || m.Counts.Tasks() > 0 {
		return r, nil
	}
	if ok {
		if r.Empty, err = svc.options.DropStored(ctx, id); err != nil {
			return nil, err
		}
		return r, nil
	}
	r.Empty = true // whoever loads it now reads the counts after that
	return r, nil
}

var errScalingMoved = errors.New("matching: the partition counts of the queue were changed concurrently")

// change stores what the manager proposes, and has it take effect.
func (s *scaler) change(ctx context.Context) {
	svc := s.svc
	p := s.m.Propose(svc.Monotonic(), svc.Now())
	if p == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, background.StoreTimeout)
	defer cancel()
	row, err := svc.ChangeRow(ctx, s.root.ID().Namespace, s.root.ID().Queue, func(q *v1.StoredQueue) error {
		if !bytes.Equal(q.GetScalingState(), s.state) || q.GetDeleting() {
			return errScalingMoved
		}
		if q.Config == nil {
			q.Config = &v1.QueueConfig{}
		}
		if q.Config.Partitions == 0 { // where to go back to
			q.Config.Partitions = queuerow.CountsOf(q).GetWrite()
		}
		q.ScalingState = p.Row
		read, write := p.After.Read, p.After.Write
		if !p.After.Managed() {
			read, write = q.Config.Partitions, q.Config.Partitions
		}
		queuerow.SetReadPartitions(q, read)
		queuerow.SetPlacement(q, write, p.After.Backlog, p.After.BacklogCap, svc.Now())
		return nil
	})
	if err != nil {
		s.m.Discard(p)
		if ctx.Err() == nil {
			svc.Log.Warn("cannot change partition counts", "queue", s.root.ID().String(), "err", err)
		}
		s.news.Store(true) // it may have arrived all the same
		return
	}
	before := s.root.Counts()
	s.m.Commit(svc.Monotonic(), p)
	s.state = p.Row
	s.eager = s.eager || p.After.BacklogCap > 0 && (p.Before.BacklogCap == 0 || p.After.Read > p.Before.Read)
	svc.Activity.Rescaled(background.QueueOf(s.root.ID()))
	svc.Log.Info("partition counts changed", "queue", s.root.ID().String(), "read", row.GetReadPartitions(), "write", row.GetWritePartitions())
	// Those that are not polled any more are not among the queue's partitions.
	s.tellLeaving(ctx, queuerow.CountsOf(row).GetRead(), max(p.Before.Read, before.GetRead()))
}

// tellLeaving sends the counts to the partitions in [n, before), so that they reject further calls.
func (s *scaler) tellLeaving(ctx context.Context, n, before int32) {
	// Clients learn the counts from other partitions too.
	_ = background.Each(s.svc.Node, background.Siblings(s.root.ID(), n, before), func(n int32, id routing.Partition) error {
		peer, _, err := s.svc.Peers.Owner(id)
		if err == nil {
			_, err = peer.ConfigurePartition(ctx, &v1.ConfigurePartitionRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: n})
		}
		return err
	})
}
