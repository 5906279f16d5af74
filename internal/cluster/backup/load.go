package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/record"
)

const (
	// callBytes is roughly the size of one write, and callsAtOnce how many are in flight.
	callBytes   = 1 << 20
	callsAtOnce = 8
	// maxKeyBytes limits the API keys of a backup, which stay in memory until its end.
	maxKeyBytes = 512 << 20
)

// loader writes the rows of one attempt.
type loader struct {
	s       *Service
	attempt uint64
	begin   *v1.RestoreBackupRequest_Begin
	calls   *errgroup.Group
	ctx     context.Context
	cancel  context.CancelFunc

	unread  []byte // the beginning of a record
	lastKey []byte
	rows    int64
	bucket  shard.BucketID
	args    []byte // of the next write, to bucket
	// keys are written last. They would lock a caller without a credential out of a restore that has to be repeated.
	keys []byte
}

func (s *Service) newLoader(ctx context.Context, attempt uint64, begin *v1.RestoreBackupRequest_Begin) *loader {
	l := &loader{s: s, attempt: attempt, begin: begin}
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
func (l *loader) take(data []byte) error {
	if len(l.unread) > 0 {
		data = append(l.unread, data...)
	}
	for {
		r, rest, err := record.Cut(data)
		if errors.Is(err, record.ErrShort) {
			l.unread = data
			return nil
		}
		if err != nil || r.Deletes() || r.Bucket() == 0 || r.Bucket() > l.begin.GetSource().GetBucketCount() || bytes.Compare(r.Key, l.lastKey) <= 0 {
			return invalid("record %d is malformed or out of order", l.rows+1)
		}
		data, l.lastKey = rest, append(l.lastKey[:0], r.Key...)
		l.rows++
		if err := l.adapt(r); err != nil {
			return err
		}
	}
}

// adapt writes a row as the new store needs it.
func (l *loader) adapt(r record.Record) error {
	_, _, value := r.Row()
	switch space := shard.Space(r.Space()); space {
	case stateSpace, keys.SpaceMarks:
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
		if l.begin.GetPaused() {
			if paused, err := queues.PausedRow(value, pausedBy, time.Now()); err == nil {
				r = r.WithRow(paused)
			}
		}
	default:
		if renewed := rows.WithNonce(space, value, rand.Uint64); renewed != nil {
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
		l.bucket, l.args = b, attemptArgs(l.attempt)
	}
	l.args = r.Append(l.args)
	return nil
}

func (l *loader) flush() error {
	if bucket, args := l.bucket, l.args; args != nil {
		l.bucket, l.args = 0, nil
		l.calls.Go(func() error {
			if l.s.o.Router.NoRoom(bucket) {
				return reason.New(codes.ResourceExhausted, reason.DiskFull, nil, "the disks of the store are nearly full; give them more space, and restore again")
			}
			_, err := l.s.call(l.ctx, bucket, fnLoad, args)
			return err
		})
	}
	return context.Cause(l.ctx)
}

// finish returns when all rows are stored.
func (l *loader) finish(rows int64) error {
	if len(l.unread) > 0 || l.rows != rows {
		return invalid("%d whole records have arrived, instead of %d", l.rows, rows)
	}
	if err := cmp.Or(record.Each(l.keys, l.write), l.flush()); err != nil {
		return err
	}
	return l.calls.Wait()
}
