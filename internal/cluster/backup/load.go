package backup

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/repair"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/record"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

const (
	// callBytes is roughly the size of one write, and callsAtOnce how many are in flight.
	callBytes   = 1 << 20
	callsAtOnce = 8
	// maxKeyBytes limits the API keys of a backup, which stay in memory until its end.
	maxKeyBytes = 512 << 20
)

var errNoRoom = reason.New(codes.ResourceExhausted, reason.DiskFull, nil, "the disks of the store are nearly full; give them more space, and restore again")

// loader writes the rows of one attempt.
type loader struct {
	s       *Service
	attempt uint64
	begin   *v1.RestoreBackupRequest_Begin
	calls   *errgroup.Group
	ctx     context.Context
	cancel  context.CancelFunc
	writes  sync.WaitGroup // the same calls; waiting for the group would end ctx

	in     incoming
	bucket shard.BucketID
	args   []byte // of the next write, to bucket
	// keys are written last. They would lock a caller without a credential out of a restore that has to be repeated.
	keys []byte
	// shared is used only if bucket_count changes.
	shared sharedRows

	change fanout.Restore
	// own are the empty queues of the target, by the keys of their rows. Those that the backup does not have are kept.
	own map[string]*v1.StoredQueue
	// origin is that of the backup's store.
	origin v1.StoredOrigin
}

func (s *Service) newLoader(ctx context.Context, attempt uint64, begin *v1.RestoreBackupRequest_Begin, own []*v1.StoredQueue) *loader {
	l := &loader{s: s, attempt: attempt, begin: begin, own: map[string]*v1.StoredQueue{}}
	l.in.buckets = begin.GetSource().GetBucketCount()
	l.change = fanout.Restore{Backup: begin.GetSource().GetTime().AsTime(), Now: s.o.Clock.Now(), Frozen: begin.GetFrozen(),
		Floor: begin.GetSequenceFloor(), Jump: s.o.Level.Level() >= feature.Fourth}
	if begin.GetFrozen() {
		l.change.PausedBy = frozenBy
	} else if begin.GetPaused() {
		l.change.PausedBy = pausedBy
	}
	for _, q := range own {
		_, key := fanout.RowOf(routing.Root(q.GetNamespace(), q.GetName()))
		l.own[string(key)] = q
	}
	l.ctx, l.cancel = context.WithCancel(ctx)
	l.calls, l.ctx = errgroup.WithContext(l.ctx)
	l.calls.SetLimit(callsAtOnce)
	return l
}

// stop ends the writes in flight.
func (l *loader) stop() {
	l.cancel()
	_ = l.calls.Wait() // take or finish has returned the error
}

// take accepts the next bytes of the records.
func (l *loader) take(data []byte) error { return l.in.take(data, l.adapt) }

// adapt writes a row as the new store needs it.
func (l *loader) adapt(r record.Record) error {
	key, hash, value := r.Row()
	space := shard.Space(r.Space())
	if from, to := l.begin.GetSource().GetBucketCount(), l.s.o.Router.BucketCount(); from != to {
		if !Movable(r, from) {
			return wrongBucketCount(from, to)
		} else if space == storage.SpaceRequests { // They are about calls to a bucket of the lost store.
			return nil
		}
		if l.shared.firstOfUser(r) {
			l.s.o.Logger.Warn("data of your own moves to the buckets of its sharding keys, where rows with the same key replace each other; "+
				"to keep its buckets, restore into nodes with the backup's bucket_count", "space", r.Space(), "bucket_count", from)
		}
		r = newRecord(to, space, hash, key, value)
	}
	switch space {
	case stateSpace:
		if string(key) == string(keyOrigin) {
			return decode(value, &l.origin)
		}
		return nil
	case keys.SpaceMarks:
		return nil
	case keys.SpaceKeys, keys.SpaceUses:
		if l.begin.GetWithoutApiKeys() {
			return nil
		}
		if l.keys = r.Append(l.keys); len(l.keys) > maxKeyBytes {
			return invalid("the API keys have more than %d bytes", maxKeyBytes)
		}
		return nil
	case rows.SpaceQueues:
		// A damaged row stays as it is. No task of its queue is delivered either way.
		if changed, err := l.change.Row(value); err == nil {
			r = r.WithRow(changed)
		}
		delete(l.own, string(key))
	default:
		if renewed := rows.WithNonce(space, value, rand.Uint64, l.s.hasStages()); renewed != nil {
			r = r.WithRow(renewed)
		}
	}
	return l.write(r)
}

func (l *loader) write(r record.Record) error {
	if b := shard.BucketID(r.Bucket()); b != l.bucket || len(l.args)+len(r.Value) > callBytes {
		if err := l.flush(); err != nil {
			return err
		}
		l.bucket = b
		l.args = attemptArgs(l.attempt)
	}
	l.args = r.Append(l.args)
	return nil
}

func (l *loader) flush() error {
	bucket, args := l.bucket, l.args
	if args != nil {
		l.bucket = 0
		l.args = nil
		l.writes.Add(1)
		l.calls.Go(func() error {
			defer l.writes.Done()
			if l.s.o.Router.NoRoom(bucket) {
				return errNoRoom
			}
			_, err := l.s.call(l.ctx, bucket, fnLoad, args)
			return err
		})
	}
	return context.Cause(l.ctx)
}

// repair makes the rows of a partition agree with each other.
func (l *loader) repair(key string) error {
	id, ok := routing.ParseKey(key)
	if !ok {
		return invalid("%.100q is not the key of a partition", key)
	}
	if err := cmp.Or(frontend.Require(l.s.o.Level, feature.RestoreOptions), l.flush()); err != nil {
		return err
	}
	l.writes.Wait()
	// A lost range can leave a finding for each of its tasks, which is too much for the log.
	job := repair.InStore(l.ctx, l.s.o.Router, id, l.change.Now.UnixNano(), slog.New(slog.DiscardHandler))
	job.Write = func(batch []byte) error {
		_, err := l.s.call(l.ctx, l.s.o.Queues.BucketOf(id), fnRepair, append(attemptArgs(l.attempt), batch...))
		return err
	}
	if err := job.Fix(); err != nil {
		return cmp.Or(context.Cause(l.ctx), err)
	}
	l.s.o.Logger.Warn("repaired a partition of a damaged backup", "partition", id.String(), "findings", job.Report.GetFindingCount(), "all_fixed", job.Report.GetCountsChecked())
	return nil
}

// writeOwn writes the rows that are not from the backup.
func (l *loader) writeOwn() error {
	buckets := l.s.o.Router.BucketCount()
	for _, key := range slices.Sorted(maps.Keys(l.own)) {
		q := l.own[key]
		q.SequenceBase = max(q.GetSequenceBase(), l.origin.GetSequenceBase())
		hash, _ := fanout.RowOf(routing.Root(q.GetNamespace(), q.GetName()))
		row, err := l.change.Encode(q)
		if err == nil {
			err = l.write(newRecord(buckets, rows.SpaceQueues, hash, []byte(key), row))
		}
		if err != nil {
			return err
		}
	}
	if !l.change.Jump {
		return nil
	}
	base := l.change.SequenceBase(&v1.StoredQueue{SequenceBase: l.origin.GetSequenceBase()})
	origin := &v1.StoredOrigin{Backup: l.begin.GetId(), SequenceBase: base, MissingHistory: l.missingHistory()}
	row, err := proto.MarshalOptions{}.MarshalAppend([]byte{format}, origin)
	if err != nil {
		return err
	}
	return l.write(newRecord(buckets, stateSpace, stateHash, []byte{keyOrigin}, row))
}

// missingHistory returns the backups that have the bodies for the placeholders among the rows.
func (l *loader) missingHistory() []string {
	ids := l.origin.GetMissingHistory()
	if l.begin.GetHistoryFollows() {
		ids = slices.Concat([]string{l.begin.GetId()}, ids)
	}
	return ids[:min(len(ids), maxMissingHistory)]
}

// finish returns when all rows are stored.
func (l *loader) finish(rows int64) error {
	if err := l.in.end(rows); err != nil {
		return err
	}
	if err := cmp.Or(l.writeOwn(), record.Each(l.keys, l.write), l.flush()); err != nil {
		return err
	}
	return l.calls.Wait()
}
