package storage

import (
	"context"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// rounds sends what has been written since the last round, and repeats that until little is left.
// Each round is shorter than the one before, as long as rows are sent faster than they are written.
func (sd *send) rounds(ctx context.Context) error {
	for n := 0; ; n++ {
		changes, count, err := sd.visibleChanges(ctx)
		if err != nil {
			return err
		}
		if err := sd.delta(ctx, changes, messageTime); err != nil {
			return err
		}
		if count <= smallRound || len(sd.moves) == 0 {
			return nil
		}
		// Some buckets are always written a little faster than smallRound allows. They can be moved
		// too, with a longer wait for their writes.
		if n >= maxRounds {
			if count > hopelessKeys {
				return tooFast(sd.to)
			}
			return nil
		}
	}
}

// visibleChanges is changes while writes go on. A key is captured while its write is applied, shortly
// before the new row becomes visible. The empty command returns when the rows of all captured keys
// are visible. Without it, the next view could still have the old row, and the new one would never be sent.
func (sd *send) visibleChanges(ctx context.Context) (changes map[*move]dirty, count int, err error) {
	if changes, count = sd.changes(); count > 0 {
		_, err = sd.s.system(ctx, fnNothing, nil)
	}
	return changes, count, err
}

// changes takes what was captured since the last round. A move whose capture is incomplete
// is aborted.
func (sd *send) changes() (map[*move]dirty, int) {
	all, count := map[*move]dirty{}, 0
	for _, m := range slices.Clone(sd.moves) {
		d, ok := m.capture.take()
		if !ok {
			sd.abort([]*move{m}, &shard.Error{Code: shard.TransferIsOver, Bucket: m.bucket, Destination: sd.to, Reason: "too many keys were written during the copy"})
			continue
		}
		if len(d.keys)+len(d.ranges) > 0 {
			all[m] = d
			// A range may stand for any number of rows, so a single one fills a small round.
			count += len(d.keys) + smallRound*len(d.ranges)
		}
	}
	sd.drop()
	return all, count
}

// delta sends the current rows of the changed keys. To keep the sum, it needs to know what the
// destination has of each key, and that is what was last sent, not what some earlier view shows: a
// write between two views can be visible in the first and captured only for the second.
func (sd *send) delta(ctx context.Context, changes map[*move]dirty, timeout time.Duration) error {
	if len(changes) == 0 {
		return nil
	}
	// Only the keys of the changes were captured. Their values are read now, so a row that was written
	// many times is sent once.
	view, err := sd.s.hold(context.WithoutCancel(ctx))
	if err != nil {
		return err
	}
	defer view.close()
	moves := slices.Clone(sd.moves)
	return sd.stream(ctx, timeout, func(_ context.Context, give func(*move, *chunkMaker) error) error {
		for _, m := range moves {
			if d, ok := changes[m]; ok {
				if err := sd.deltaOf(m, d, readBucket(view, m.bucket), give); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

func (sd *send) deltaOf(m *move, d dirty, now bucketReader, give func(*move, *chunkMaker) error) error {
	copied := readBucket(sd.copied, m.bucket)
	keys, err := m.keysOf(d, copied)
	if err != nil {
		return err
	}
	c := newChunk(&m.given, false, 0)
	checks := spotChecks
	for _, k := range keys {
		// What was sent before decides how the sum changes, and whether a deletion has to be
		// sent at all.
		before, sent, err := m.before(k, copied)
		if err != nil {
			return err
		}
		// Every key that a round sends is remembered until the move has ended, so this needs
		// a limit too.
		if !sent {
			if m.sentBytes += len(k) + 64; m.sentBytes > maxCaptureBytes {
				return tooFast(sd.to)
			}
		}
		value, has, err := now.get(k)
		if err != nil {
			return err
		}
		// The row was written and deleted again before the destination heard of it.
		if !has && !before.there {
			continue
		}
		if len(c.b)+len(k)+len(value) > chunkBytes && !c.empty() {
			if err := give(m, &c); err != nil {
				return err
			}
			c = newChunk(&m.given, false, chunkBytes/4)
		}
		// The destination subtracts a row that it replaces or deletes. The source counts the same
		// way, so that the two can be compared.
		if before.there {
			c.takeBack(before.hash)
		}
		if checks > 0 {
			checks--
		} else {
			c.replaces(before)
		}
		row := sentRow{there: has}
		if has {
			row.hash = c.there([]byte(k), value)
		} else {
			c.gone([]byte(k))
		}
		m.sent[k] = row
	}
	return give(m, &c)
}

func tooFast(destination string) error {
	return &shard.Error{Code: shard.TransferIsOver, Destination: destination,
		Reason: "the buckets are written faster than they can be copied; move them when there is less load"}
}
