package storage

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// While a bucket is copied, the source counts what it sends and the destination what it receives.
// Equal counts do not show that nothing was left out; only the rows themselves do. So the source
// reads them once more before it lets go of a bucket: those of small buckets while writes wait,
// when nothing can change any more, and those of larger ones shortly before, so that writes do not
// wait for their size. The destination reads small buckets again before it takes them over.
const (
	// provenInPause limits how many bytes of rows are read while writes wait, over all buckets of a
	// list. Each bucket counts visitBytes besides its rows.
	provenInPause = 4 << 20
	visitBytes    = 4 << 10
	// readsPerSend is how many bytes that are only read count as one that is sent.
	readsPerSend = 8
)

// countRows returns the number and the sum of a bucket's rows. more is called with the size of each; it
// may wait, or end the count.
func countRows(ctx context.Context, x bucketReader, more func(bytes int) bool) (p shard.Progress, err error) {
	err = x.scan("", "", func(key, value []byte) bool {
		p.Rows++
		p.Sum += rowHash(key, value)
		return more(len(key)+len(value)) && ctx.Err() == nil
	})
	if err == nil {
		// A cancelled scan stops without an error, and its partial count would look like lost rows.
		err = ctx.Err()
	}
	return p, err
}

// large returns the moves with too many rows to be read while writes wait.
func (sd *send) large() (out []*move) {
	left := provenInPause
	for _, m := range sd.moves {
		// A large bucket does not use up the limit, so that small ones behind it still fit.
		if m.size+visitBytes > left {
			out = append(out, m)
			continue
		}
		left -= m.size + visitBytes
	}
	return out
}

// proveLarge checks the buckets that are too large to be read while writes wait.
func (sd *send) proveLarge(ctx context.Context) error {
	large := sd.large()
	if len(large) == 0 {
		return nil
	}
	if err := sd.prove(ctx, large); err != nil || len(sd.moves) == 0 {
		return err
	}
	// Reading took a while, and writes went on. Another round keeps the last one small.
	return sd.rounds(ctx)
}

// prove compares what was sent with the rows that the buckets have now. If they differ, a row was
// left out, and the move is aborted.
func (sd *send) prove(ctx context.Context, moves []*move) error {
	view, err := sd.s.hold(context.WithoutCancel(ctx))
	if err != nil {
		return err
	}
	defer view.close()
	for _, m := range moves {
		// This is read after the view was opened. A key is captured before its row becomes visible,
		// so every row in the view that has not been sent is among these keys.
		late, ok := m.capture.pending()
		if !ok {
			continue // the next round aborts the move
		}
		now := readBucket(view, m.bucket)
		unpaced := 0
		has, err := countRows(ctx, now, func(bytes int) bool {
			if unpaced += bytes; unpaced >= readsPerSend*chunkBytes && sd.pace != nil {
				sd.pace.wait(ctx, unpaced/readsPerSend, sd.s.copyRate.Load())
				unpaced = 0
			}
			return true
		})
		if err != nil {
			return err
		}
		want, err := sd.expected(m, late, now)
		if err != nil {
			return err
		}
		if m.proven = has.Rows == want.Rows && has.Sum == want.Sum; !m.proven {
			why := &shard.Error{Code: shard.BucketReceiveData, Bucket: m.bucket, Destination: sd.to,
				Reason: fmt.Sprintf("the bucket has %d rows with checksum %x, but %d rows with checksum %x were copied", has.Rows, has.Sum, want.Rows, want.Sum)}
			sd.s.refused(m.bucket, sd.to, why)
			sd.abort([]*move{m}, why)
		}
	}
	sd.drop()
	return nil
}

// expected returns what a bucket should have in a view, if the destination has received everything
// but the late changes.
func (sd *send) expected(m *move, late dirty, now bucketReader) (shard.Progress, error) {
	// given counts what was sent, so nothing has to be read again for the keys that have not changed.
	want := m.given
	copied := readBucket(sd.copied, m.bucket)
	// Only the late keys can differ between what was sent and the view. For each of them, the row
	// that the destination has is subtracted, and the one in the view added.
	keys, err := m.keysOf(late, copied)
	if err != nil {
		return want, err
	}
	for _, k := range keys {
		before, _, err := m.before(k, copied)
		if err != nil {
			return want, err
		}
		if before.there {
			want.Rows--
			want.Sum -= before.hash
		}
		value, has, err := now.get(k)
		if err != nil {
			return want, err
		}
		if has {
			want.Rows++
			want.Sum += rowHash([]byte(k), value)
		}
	}
	return want, nil
}

// receiveCommit takes over buckets from their source, or refuses those whose rows are not what
// was confirmed.
func (s *Storage) receiveCommit(ctx context.Context, req *v1.TransferRequest) ([]stepOutcome, error) {
	left := provenInPause
	cloned := false
	for i, it := range req.GetItems() {
		b := shard.BucketID(it.GetBucket())
		row := s.table.row(b)
		size := max(s.bucketSize(b), 0)
		// Only a bucket that is about to be accepted has to be read. Repeated messages, and counts
		// that do not match, are left to EventActivate. Large buckets are accepted by their counts
		// alone, because nobody can read or write them in the meantime.
		if row.State != shard.Receiving || row.Transfer != it.GetTransfer() || row.Taken != takenOf(it) || size+visitBytes > int64(left) {
			continue
		}
		left -= visitBytes
		var has shard.Progress
		err := s.eng.View(ctx, func(r engine.Reader) (err error) {
			// The size leaves out rows that are still in memory, so the bucket may be far larger.
			has, err = countRows(ctx, readBucket(r, b), func(bytes int) bool {
				left -= bytes
				return left >= 0
			})
			return err
		})
		if err != nil {
			return nil, err
		}
		// A count that ran out of its allowance is incomplete, and must not be taken for lost rows.
		if left >= 0 && (has.Rows != row.Taken.Rows || has.Sum != row.Taken.Sum) {
			s.opts.Logger.Error("rejecting a bucket whose stored rows do not match those received", "replica_set", s.opts.ReplicaSet, "source", req.GetFrom(), "bucket", b,
				"rows", has.Rows, "rows_that_came", row.Taken.Rows)
			// With its own counts instead of the confirmed ones, EventActivate refuses the bucket,
			// and this decision is in the log for good. The source then takes the bucket back.
			if !cloned { // the sender may use the message again
				req, cloned = proto.CloneOf(req), true
			}
			req.Items[i].TakenRows, req.Items[i].TakenSum = has.Rows, has.Sum
		}
	}
	return s.proposeItems(ctx, shard.EventActivate, req)
}

// takenOf returns what the destination has confirmed, according to an item of a commit.
func takenOf(it *v1.TransferRequest_Item) shard.Progress {
	return shard.Progress{Chunks: it.GetTakenChunks(), Rows: it.GetTakenRows(), Sum: it.GetTakenSum()}
}

// commitItem is an item of a commit for a SENT bucket.
func (s *Storage) commitItem(b shard.BucketID, transfer uint64) *v1.TransferRequest_Item {
	taken := s.table.row(b).Taken
	return &v1.TransferRequest_Item{Bucket: uint32(b), Transfer: transfer, TakenChunks: taken.Chunks, TakenRows: taken.Rows, TakenSum: taken.Sum}
}

// takeBack makes SENT buckets ACTIVE here again, after their destination has refused them. If the
// rebalancer still wants them there, it sends them again.
func (s *Storage) takeBack(ctx context.Context, destination string, items []stepItem) error {
	if len(items) == 0 {
		return nil
	}
	out, err := s.propose(ctx, step{kind: shard.EventTakeBack, items: items})
	if err != nil {
		return err
	}
	for i, o := range out {
		switch {
		case o.err != nil:
		case s.Status().Migrating: // 15dfdb1 did not record what the destination had confirmed
			s.opts.Logger.Info("undoing a move that was interrupted before the upgrade", "replica_set", s.opts.ReplicaSet, "destination", destination, "bucket", items[i].bucket)
		default:
			s.refused(items[i].bucket, destination, errRefused(items[i].bucket, destination))
		}
	}
	return nil
}

func errRefused(b shard.BucketID, destination string) error {
	return &shard.Error{Code: shard.BucketReceiveData, Bucket: b, Destination: destination,
		Reason: "the destination lacks rows that it had confirmed and has refused the bucket, which stays on the source"}
}

// refusedTime is how long a refused move remains an alert.
const refusedTime = time.Hour

// refused reports a move that would have lost rows.
func (s *Storage) refused(b shard.BucketID, destination string, why error) {
	s.opts.Logger.Error("a move would have lost rows and was undone: the bucket has all its rows here", "replica_set", s.opts.ReplicaSet, "destination", destination, "bucket", b, "err", why)
	s.alerts.set(fmt.Sprintf("move/%d", b), refusedTime, alertOrange, shard.BucketReceiveData,
		fmt.Sprintf("a move of bucket %d to %s would have lost rows and was undone; the bucket has all its rows here. Look at the logs of both replica sets: %v", b, destination, why))
}

// keysOf returns, in order, the keys that changes concern. A deleted range is replaced by the keys
// in it that the destination may have: those that were copied, and those that a round has sent.
func (m *move) keysOf(d dirty, copied bucketReader) ([]string, error) {
	keys := slices.Clone(d.keys)
	for _, r := range d.ranges {
		for k, row := range m.sent {
			if row.there && k >= r[0] && (r[1] == "" || k < r[1]) {
				keys = append(keys, k)
			}
		}
		if err := copied.scan(r[0], r[1], func(key, _ []byte) bool { keys = append(keys, string(key)); return true }); err != nil {
			return nil, err
		}
	}
	slices.Sort(keys)
	// A key can be both written and inside a deleted range. It must enter the checksum only once.
	return slices.Compact(keys), nil
}

// before returns the row that the destination has for a key, and whether a round has sent it.
func (m *move) before(k string, copied bucketReader) (row sentRow, sent bool, err error) {
	// What a round has sent has overwritten the first copy at the destination, so it takes precedence.
	if row, sent = m.sent[k]; sent {
		return row, true, nil
	}
	if row.hash, row.there = m.hashes.get(k); row.there {
		return row, false, nil
	}
	value, had, err := copied.get(k)
	if row.there = had; had {
		row.hash = rowHash([]byte(k), value)
	}
	return row, false, err
}
