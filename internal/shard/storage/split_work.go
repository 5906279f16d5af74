package storage

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// maxBucketCount is the largest bucket_count.
const maxBucketCount = 1 << 20

// Limits of a step of the splitter: how much one command examines, and so how long the commands
// behind it wait.
const (
	stepBuckets     = 256
	defaultStepRows = 1024
	stepBytes       = 256 << 10
	// splitRetry is the pause after a failed step. It is also how often the splitter checks for
	// work, in case it has missed a signal or this member has become the master.
	splitRetry = 500 * time.Millisecond
	// The splitter pauses when at least splitCrowd calls are waiting to be written, for at most
	// longestSplitPause.
	splitCrowd        = 4
	longestSplitPause = 20 * time.Millisecond
	// sampleRows is how many rows of each bucket are examined before the split begins.
	sampleRows = 256
)

func (x *splits) init() {
	x.wake = make(chan struct{}, 1)
	x.stopped = make(chan struct{})
}

func (x *splits) signal() {
	select {
	case x.wake <- struct{}{}:
	default:
	}
}

// unthrottle makes the splitter take a bucket before all others.
func (x *splits) unthrottle(b shard.BucketID) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.urgent == nil {
		x.urgent = map[shard.BucketID]struct{}{}
	}
	x.urgent[b] = struct{}{}
}

// nextUrgent returns a bucket that has to be split before others, or 0.
func (x *splits) nextUrgent() shard.BucketID {
	x.mu.Lock()
	defer x.mu.Unlock()
	for b := range x.urgent {
		if c := x.cursors[b]; c == nil || !c.done {
			return b
		}
		delete(x.urgent, b)
	}
	return 0
}

// openCount determines which bucket_count is in force after the engine has been opened, and
// returns an error if this member is configured with one that cannot be right. In a replica set of
// several members, this one may not have replayed its log yet, or may lack a part of it. What its
// rows say was true once, but the count may have been doubled since, any number of times. It is
// never halved.
func (s *Storage) openCount() error {
	// The engine records the count with which its directory was created. Without rows about a
	// doubling, that one is in force, whatever the configuration says now.
	if n := s.eng.BucketCount(); s.splits.state.Load() == nil && n != s.opts.BucketCount {
		base := &splitState{count: n}
		s.splits.base.Store(base)
		s.splits.state.CompareAndSwap(nil, base)
	}
	// A master has applied everything, so its rows are right. This has to be read first, because
	// the member may become the master at any moment.
	// A recovered one catches up by itself.
	behind := s.eng.Status().State != engine.Master || s.needsFence()
	err := s.CheckCount()
	if err != nil && behind && s.splits.state.Load().count < s.opts.BucketCount {
		return nil
	}
	return err
}

// CheckCount returns nil if the configured bucket_count is served by the replica set, as far as
// this member knows. A member that has not caught up may know an older one.
func (s *Storage) CheckCount() error {
	st := s.splits.state.Load()
	if st == nil {
		return nil
	}
	if _, ok := st.of(s.opts.BucketCount); ok {
		return nil
	}
	e := &shard.Error{Code: shard.InvalidConfig, ReplicaSet: s.opts.ReplicaSet, Reason: fmt.Sprintf("bucket_count is set to %d, but the store has %d", s.opts.BucketCount, st.count)}
	// The count only ever grows, so the direction tells whether the setting is outdated or was changed too early.
	if st.count > s.opts.BucketCount {
		e.Reason += ", because it was doubled; set the new value"
	} else {
		e.Reason += "; to double it, keep the old value and run: switchyard shard split start; if the data is a backup from before a doubling, see: switchyard recover --help"
	}
	return e
}

// runSplitter splits the buckets while this member is the master.
func (s *Storage) runSplitter(ctx context.Context) {
	defer close(s.splits.stopped)
	t := cadence.Next(splitRetry)
	for {
		select {
		case <-ctx.Done():
			return
		case <-t:
			t = cadence.Next(splitRetry)
		case <-s.splits.wake:
		}
		st := s.splits.state.Load()
		if st == nil || st.phase != splitting || s.Status().State != engine.Master {
			continue
		}
		// Losing mastership is routine: the cursors are replicated, so the next master resumes from them.
		if err := s.splitAll(ctx, st); err != nil && ctx.Err() == nil && !errors.Is(err, shard.NonMaster) {
			s.opts.Logger.Warn("the bucket split is stalled", "replica_set", s.opts.ReplicaSet, "err", err)
		}
	}
}

// splitAll logs steps until every bucket is split and every reader knows it.
func (s *Storage) splitAll(ctx context.Context, st *splitState) error {
	b := s.toTell(st)
	// The loop ends when the phase changes, because the steps of this one would then be refused.
	for b != 0 && ctx.Err() == nil && s.splits.state.Load() == st {
		began := time.Now()
		step := splitStep{first: b, buckets: stepBuckets, rows: uint64(s.opts.SplitRows), bytes: stepBytes}
		// A call waits for this bucket. The step is limited to it, and the usual order continues
		// afterwards.
		if u := s.splits.nextUrgent(); u != 0 {
			step.first, step.buckets = u, 1
		}
		result, err := s.system(ctx, fnSplitStep, step.encode())
		if err != nil {
			return err
		}
		next, err := decodeSplitStepResult(result)
		if err != nil {
			return err
		}
		// After an urgent step, b still has to be continued.
		if step.buckets > 1 {
			if b = next; b == 0 {
				b = s.toTell(st) // the last bucket is split, but readers hear of it only from the next step
			}
		}
		s.splitPause(ctx, time.Since(began))
	}
	return nil
}

// splitPause lets other commands through: while calls are waiting to be written, splitting takes at
// most half of the time.
func (s *Storage) splitPause(ctx context.Context, took time.Duration) {
	if s.eng.Status().InFlight < splitCrowd {
		return
	}
	pace.Sleep(ctx, min(took, longestSplitPause))
}

// toTell returns the first bucket of which readers do not know yet that it is split, or 0.
func (s *Storage) toTell(st *splitState) shard.BucketID {
	for b := shard.BucketID(1); uint32(b) <= st.count; b++ {
		if s.table.load(b).state() != shard.Absent && !st.done[b].Load() {
			return b
		}
	}
	return 0
}

func (s *Storage) orderSplit(ctx context.Context, order splitOrder, count uint32) error {
	_, err := s.system(ctx, fnSplitPhase, binary.AppendUvarint([]byte{byte(order)}, uint64(count)))
	return err
}

// HoldMoves prepares the doubling of bucket_count: no move from or to this replica set begins
// any more, while those that have begun continue. count is the present bucket_count. It may
// be repeated.
func (s *Storage) HoldMoves(ctx context.Context, count uint32) error {
	if err := s.ofCount(count); err != nil {
		return err
	}
	return s.orderSplit(ctx, splitHold, count)
}

// ReleaseMoves undoes HoldMoves. SPLIT_IS_IN_PROGRESS after BeginSplit. Again: nothing.
func (s *Storage) ReleaseMoves(ctx context.Context, count uint32) error {
	if err := s.ofCount(count); err != nil {
		return err
	}
	return s.orderSplit(ctx, splitRelease, count)
}

// ofCount returns nil if count is bucket_count, or the one before a split that is in progress.
func (s *Storage) ofCount(count uint32) error {
	ours := s.opts.BucketCount
	if st := s.splits.state.Load(); st != nil {
		ours = st.count
	}
	if ours != count {
		return s.viewRefused(ours, count)
	}
	return nil
}

// BeginSplit begins to split the buckets of this replica set, in the background. From then on,
// callers with bucket_count and with its double are served. HoldMoves has to be called before, on
// all replica sets. TRANSFER_IS_IN_PROGRESS: a move is not over yet. INVALID_ARGUMENTS: one of the
// rows that are examined has a hash that does not belong to its bucket. It cannot be undone. It may
// be repeated.
func (s *Storage) BeginSplit(ctx context.Context, count uint32) error {
	if err := s.ofCount(count); err != nil {
		return err
	}
	// The rows are examined only before the beginning. Afterwards there is no way back, and the
	// splitter counts the misplaced ones.
	if st := s.splits.state.Load(); st == nil || st.phase != splitting {
		if err := s.sample(ctx, count); err != nil {
			return err
		}
	}
	return s.orderSplit(ctx, splitBegin, count)
}

// sample examines some rows of each bucket. Functions that store a wrong hash usually do so for
// every row, so a few are enough to find them before it is too late.
func (s *Storage) sample(ctx context.Context, count uint32) error {
	for b := shard.BucketID(1); uint32(b) <= count; b++ {
		if s.table.load(b).state() == shard.Absent {
			continue
		}
		// The callback can only stop the scan, so the reason has to leave it this way.
		var bad error
		err := s.eng.View(ctx, func(r engine.Reader) error {
			// A program that writes wrong hashes usually does so for all of its rows, so a few per bucket reveal it
			// without a scan of the whole store.
			n := 0
			x := readBucket(r, b)
			return x.scan("", "", func(key, value []byte) bool {
				if hash, _, err := splitValue(value); err != nil {
					bad = err
				} else if hash%count+1 != uint32(b) {
					bad = &shard.Error{Code: shard.InvalidArguments, Bucket: b, ReplicaSet: s.opts.ReplicaSet, Reason: fmt.Sprintf(
						"row %x has hash %#x, which belongs to bucket %d, so it would not be found after the split; write it again with the hash of its sharding key", key, hash, shard.BucketOf(hash, count))}
				}
				n++
				return bad == nil && n < sampleRows
			})
		})
		if err = errors.Join(err, bad); err != nil {
			return err
		}
	}
	return nil
}

// FinishSplit ends the split: from then on bucket_count is the double, and callers with the old
// one are refused. SPLIT_IS_IN_PROGRESS: a bucket is not split yet. BUCKET_IS_CORRUPTED: there are
// rows whose hashes do not belong to their buckets, and despite is not set. count is the
// bucket_count before the split. It may be repeated.
func (s *Storage) FinishSplit(ctx context.Context, count uint32, despite bool) error {
	st := s.splits.state.Load()
	// If the split has been finished before, bucket_count is the double already, and
	// this succeeds.
	if st == nil || st.phase == splitting && st.count != count {
		return s.ofCount(2 * count)
	}
	// Only an operator can decide whether misplaced rows matter, so this is asked here and not by
	// the command.
	if p := s.SplitProgress(); p.Misplaced > 0 && !despite {
		return &shard.Error{Code: shard.BucketIsCorrupted, ReplicaSet: s.opts.ReplicaSet, Reason: fmt.Sprintf(
			"the hashes of %d rows do not match their buckets; callers with the new bucket_count may not find these rows", p.Misplaced)}
	}
	return s.orderSplit(ctx, splitFinish, count)
}

// SplitProgress is how far the doubling of bucket_count is in a replica set.
type SplitProgress struct {
	// Phase is "steady", "held" (no move begins) or "splitting".
	Phase string
	// BucketCount is the one in force: before the split while that continues. Told is the
	// configured one.
	BucketCount, Told uint32
	// Buckets is how many buckets are here, without the upper halves. Done of them are split.
	Buckets, Done int
	// Rows is how many rows were examined. Moved of them went to upper halves, with Bytes in keys
	// and values.
	Rows, Moved, Bytes uint64
	// Misplaced is how many rows have a hash that does not belong to their bucket.
	Misplaced uint64
	// Moving is how many buckets are being moved; BeginSplit waits for them.
	Moving int
}

// Splitting reports whether callers of both counts are served.
func (p SplitProgress) Splitting() bool { return p.Phase == splitting.String() }

// SplitProgress returns the progress of the split, as this member knows it.
func (s *Storage) SplitProgress() SplitProgress {
	p := SplitProgress{Phase: splitSteady.String(), BucketCount: s.opts.BucketCount, Told: s.opts.BucketCount}
	st := s.splits.state.Load()
	if st == nil {
		return p
	}
	p.Phase, p.BucketCount = st.phase.String(), st.count
	// BeginSplit waits for these moves, so an operator wants to see how many are left.
	if st.phase == splitHeld {
		for _, row := range s.table.special() {
			if unrested(row) {
				p.Moving++
			}
		}
	}
	if st.phase != splitting {
		return p
	}
	s.splits.mu.Lock()
	defer s.splits.mu.Unlock()
	// Only lower buckets have a cursor; their upper halves are split along with them.
	for b := shard.BucketID(1); uint32(b) <= st.count; b++ {
		if s.table.load(b).state() == shard.Absent {
			continue
		}
		p.Buckets++
		if c := s.splits.cursors[b]; c != nil {
			if c.done {
				p.Done++
			}
			p.Rows += c.seen
			p.Moved += c.moved
			p.Bytes += c.bytes
			p.Misplaced += c.misplaced
		}
	}
	return p
}
