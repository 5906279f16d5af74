package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/switchyard-dev/switchyard/internal/shard/record"
)

// Gap is the keys from From up to but not including To, whose records are lost. To is nil at the end of the backup.
type Gap struct {
	From, To []byte
	// Err names the first of its damaged files.
	Err error
}

// Salvage is like Read, but passes over damaged files. It calls lost for each gap, before fn gets the records that follow it.
func (a *Archive) Salvage(ctx context.Context, m *Manifest, fn func(records []byte) error, lost func(Gap)) error {
	if err := authenticate(m, a.Key); err != nil {
		return err
	}
	a.Progress.Store(0)
	var gap Gap
	seen := checked{buckets: m.BucketCount}
	for p, err := range a.parts(ctx, a.Key, m) {
		var rows []byte
		if err == nil {
			rows, err = a.rowsOf(ctx, a.Key, p)
		}
		if err == nil {
			err = seen.add(rows)
		}
		switch err = a.unlessRemoved(ctx, m, err); {
		case err == nil:
			gap.To = p.From
			if gap.Err != nil {
				lost(gap)
			}
			if err := cmp.Or(ctx.Err(), fn(rows)); err != nil {
				return err
			}
			gap = Gap{}
			a.Progress.Add(int64(len(rows)))
		case !errors.Is(err, ErrDamaged):
			return err
		case gap.Err != nil:
		case p.From != nil:
			gap = Gap{From: p.From, Err: err}
		case seen.last != nil: // A page of the index is lost, and with it the first key.
			gap = Gap{From: append(bytes.Clone(seen.last), 0), Err: err}
		default:
			gap = Gap{From: record.Start(1), Err: err}
		}
	}
	if gap.Err != nil {
		lost(gap)
	}
	return nil
}
