package archive

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/internal/shard/record"
)

const (
	// partBytes is the size of a new part. One that is reused may grow to twice that. One that has shrunk to a 64th is joined
	// with its neighbours.
	partBytes = 4 << 20
	// indexParts is how many parts one blob of the index has.
	indexParts = 256
	// uploads is how many blobs are stored at once.
	uploads = 3
)

// Rows sends the records of a new backup to add, in order, and then describes them.
type Rows func(ctx context.Context, add func(records []byte) error) (Source, Counts, error)

// Create stores a backup. Unless full is set, it reuses the unchanged files of the newest one with the same key. After an
// error there is no new backup, and it deletes the files that none needs, so that they cannot fill the location.
func (a *Archive) Create(ctx context.Context, full bool, rows Rows) (*Manifest, error) {
	for first := true; ; first = false {
		m, err := a.create(ctx, full, rows)
		if err == nil {
			return m, nil
		}
		// A second attempt may succeed after an outage, or in the space that a killed backup had taken.
		again := first && errors.Is(err, errLockLost)
		if !again && ctx.Err() == nil && m.Added > 0 {
			again = a.reclaim(ctx) > m.arrived.Load() && first
		}
		if !again {
			return nil, err
		}
		a.notify("starting again: %v", err)
	}
}

func (a *Archive) create(ctx context.Context, full bool, rows Rows) (*Manifest, error) {
	m := &Manifest{Format: format, Key: a.Key.ID(), arrived: new(atomic.Int64)}
	err := a.locked(ctx, creating, func(ctx context.Context, held func() error) error {
		earlier, err := a.List(ctx)
		if err != nil {
			return err
		}
		previous := &Manifest{}
		if !full {
			previous = a.reusable(earlier)
		}
		a.Progress.Store(0)
		if err := a.write(ctx, m, previous, rows); err != nil {
			return err
		}
		m.Succession = succession(earlier, m.Source)
		m.Census = packCensus(a.Key, m.ByQueue)
		m.ID = fmt.Sprintf("%s-%06x", m.Time.UTC().Format(idTime), rand.Uint32()>>8)
		if err := held(); err != nil {
			return err
		}
		return a.putManifest(ctx, m)
	})
	return m, err
}

// reusable returns the backup to compare with, or an empty one.
func (a *Archive) reusable(all []Entry) *Manifest {
	for _, e := range slices.Backward(all) {
		if e.Manifest != nil && authenticate(e.Manifest, a.Key) == nil {
			return e.Manifest
		}
	}
	return &Manifest{}
}

func (a *Archive) write(ctx context.Context, m, previous *Manifest, rows Rows) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	w := &writer{a: a, m: m, previous: previous, partBytes: cmp.Or(a.partBytes, partBytes)}
	w.uploads, w.ctx = errgroup.WithContext(ctx)
	w.uploads.SetLimit(uploads)
	defer func() {
		cancel()
		_ = w.uploads.Wait() // Its error has been returned, or follows from another.
	}()
	var stop func()
	w.nextOld, stop = iter.Pull2(a.parts(w.ctx, a.Key, previous))
	defer stop()
	// The first part also takes the rows before its first key.
	if err := cmp.Or(w.advance(), w.advance()); err != nil {
		return err
	}
	var count int64
	m.Source, m.Counts, err = rows(w.ctx, func(records []byte) error {
		m.Bytes = a.Progress.Add(int64(len(records)))
		return record.Each(records, func(r record.Record) error {
			count++
			return w.add(r)
		})
	})
	if err != nil {
		return cmp.Or(context.Cause(w.ctx), err) // A failed upload cancels the rows.
	}
	if count != m.Rows {
		return fmt.Errorf("%d rows have arrived instead of %d", count, m.Rows)
	}
	if err := w.settle(); err != nil {
		return err
	}
	w.flushFresh()
	if err := w.flushIndex(); err != nil {
		return err
	}
	return w.uploads.Wait()
}

// writer cuts rows into parts.
type writer struct {
	a           *Archive
	m, previous *Manifest
	ctx         context.Context
	uploads     *errgroup.Group
	partBytes   int

	// old is the part of the previous backup that covers the last row, and following the one after it. Both may be nil.
	old, following *part
	nextOld        func() (part, error, bool)
	warned         bool

	lastKey []byte
	rows    []byte // those that old covers
	fresh   []byte // earlier rows, for a new part
	index   []part
}

func (w *writer) add(r record.Record) error {
	if r.Deletes() || bytes.Compare(r.Key, w.lastKey) <= 0 {
		return errors.New("the rows are out of order")
	}
	w.lastKey = append(w.lastKey[:0], r.Key...)
	for w.following != nil && bytes.Compare(r.Key, w.following.From) >= 0 {
		if err := cmp.Or(w.settle(), w.advance()); err != nil {
			return err
		}
	}
	if w.old == nil {
		w.addFresh(r)
	} else if w.rows = r.Append(w.rows); len(w.rows) >= 2*w.partBytes {
		if err := w.settle(); err != nil {
			return err
		}
	}
	if len(w.index) >= indexParts {
		return w.flushIndex()
	}
	return nil
}

// advance moves on to the next part of the previous backup.
func (w *writer) advance() error {
	p, err, ok := w.nextOld()
	if w.old, w.following = w.following, nil; ok && err == nil {
		w.following = &p
	}
	return w.tolerate(err)
}

// tolerate passes over damage to the previous backup, whose rows are then stored again.
func (w *writer) tolerate(err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	if !w.warned {
		w.a.notify("%v; the new backup does not depend on that file", damaged(w.previous.ID, err))
	}
	w.warned = true
	return nil
}

// settle stores the rows that the old part covers, as changes to it if that is worth while.
func (w *writer) settle() error {
	old, rows := w.old, w.rows
	w.old, w.rows = nil, w.rows[:0]
	// A backup that is the only part has no neighbours to join.
	if alone := w.following == nil && len(w.fresh)+len(w.index)+len(w.m.Index) == 0; len(rows) >= w.partBytes/64 || alone && len(rows) > 0 {
		// Reading the old rows also proves that their files are intact.
		before, err := w.a.rowsOf(w.ctx, w.a.Key, *old)
		var changes []byte
		if err == nil {
			changes, err = record.Diff(before, rows)
		}
		if err == nil && worthReusing(old.Blobs, len(changes), len(rows)) {
			w.flushFresh()
			for _, b := range old.Blobs {
				w.m.Stored += b.Stored
			}
			if len(changes) > 0 {
				old.Blobs = append(old.Blobs, w.store(changes))
			}
			w.index = append(w.index, part{firstKey(rows), old.Blobs})
			return nil
		}
		if err := w.tolerate(err); err != nil {
			return err
		}
	}
	return record.Each(rows, func(r record.Record) error {
		w.addFresh(r)
		return nil
	})
}

// worthReusing weighs storing less now against reading more later. changes and rows are sizes.
func worthReusing(blobs []Blob, changes, rows int) bool {
	total := int64(changes)
	for _, b := range blobs {
		total += b.Size
	}
	// The limit differs between parts, so that they are not all written anew on the same day.
	most := 16 + int(blobs[0].Name[0]^blobs[0].Name[1]<<1)%16
	return changes == 0 || changes <= rows/4 && total <= 2*int64(rows) && len(blobs) < most
}

func (w *writer) addFresh(r record.Record) {
	if w.fresh = r.Append(w.fresh); len(w.fresh) >= w.partBytes {
		w.flushFresh()
	}
}

func (w *writer) flushFresh() {
	if len(w.fresh) > 0 {
		w.index = append(w.index, part{firstKey(w.fresh), []Blob{w.store(w.fresh)}})
		w.fresh = w.fresh[:0]
	}
}

func firstKey(records []byte) []byte {
	r, _, _ := record.Cut(records) // The writer has made them.
	return bytes.Clone(r.Key)
}

func (w *writer) flushIndex() error {
	if len(w.index) == 0 {
		return nil
	}
	data, err := json.Marshal(w.index)
	w.m.Index, w.index = append(w.m.Index, w.store(data)), nil
	return err
}

// store begins to upload a blob. An error cancels w.ctx.
func (w *writer) store(data []byte) Blob {
	b, file := pack(w.a.Key, data)
	w.m.Stored += b.Stored
	w.m.Added += b.Stored
	w.uploads.Go(func() error {
		err := w.a.Location.Put(w.ctx, b.path(w.a.Key), file)
		if err == nil {
			w.m.arrived.Add(b.Stored)
		}
		return err
	})
	return b
}
