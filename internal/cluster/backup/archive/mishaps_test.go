package archive

import (
	"bytes"
	"context"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/record"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestSalvage_givesExactlyTheRowsOutsideItsGaps(t *testing.T) {
	a, files := inMemory(nil)
	a.partBytes = 64
	tb := newTable(1, 600)
	m := tb.backUp(t, a)
	require.Len(t, m.Index, 3)
	var data []Blob
	for p := range a.parts(t.Context(), nil, m) {
		data = append(data, p.Blobs...)
	}
	for _, c := range []struct {
		damaged []Blob
		lost    int
	}{{nil, 0}, {m.Index[:1], 256}, {m.Index[1:2], 256}, {m.Index, 600}, {[]Blob{data[0], data[7], data[8], data[599]}, 4}} {
		intact := files.all()
		for _, b := range c.damaged {
			files.objects[b.path(nil)] = stored{data: []byte("rot")}
		}
		var got, want []byte
		var gaps []Gap
		require.NoError(t, a.Salvage(t.Context(), m, func(rows []byte) error { got = append(got, rows...); return nil }, func(g Gap) { gaps = append(gaps, g) }))
		require.NoError(t, record.Each(tb.list(), func(r record.Record) error {
			if slices.ContainsFunc(gaps, func(g Gap) bool {
				return bytes.Compare(r.Key, g.From) >= 0 && (g.To == nil || bytes.Compare(r.Key, g.To) < 0)
			}) {
				c.lost--
			} else {
				want = r.Append(want)
			}
			return nil
		}))
		assert.Zero(t, c.lost)
		assert.Equal(t, want, got)
		requireRows(t, a, tb.backUp(t, a).ID, tb.list())
		files.objects = intact
	}
}

func TestPin_sparesABackupForAsLongAsItIsRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a, files := inMemory(nil)
		first := newTable(1, 50).backUp(t, a)
		release, err := a.Pin(t.Context(), first)
		require.NoError(t, err)
		time.Sleep(10 * lockExpiry)
		second := newTable(2, 50).backUp(t, a)
		assert.Len(t, prune(t, a, Retention{Last: 1}), 2)
		_, err = a.Prune(t.Context(), Retention{Remove: []string{first.ID}}, false)
		assert.ErrorIs(t, err, ErrRefused)
		release()
		assert.Len(t, prune(t, a, Retention{Last: 1}), 1)
		assert.ErrorIs(t, a.Salvage(t.Context(), first, nil, nil), ErrNotFound, "a removal is not damage")

		files.fail = func() error { return fs.ErrPermission }
		release, err = a.Pin(t.Context(), second)
		require.NoError(t, err, "a read-only location")
		release()
	})
}

func TestLock_expiresEvenIfItIsFromTheFuture(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, purpose := range []string{creating, pruning, reading} {
			a, files := inMemory(nil)
			tb := newTable(1, 5)
			files.objects["locks/"+purpose+"-X-"+tb.backUp(t, a).ID] = stored{at: time.Now().AddDate(1, 0, 0)}
			tb.backUp(t, a)
			assert.Len(t, prune(t, a, Retention{Last: 1}), 1, purpose)
		}
	})
}

// small is a location with room for 100 kB.
type small struct{ *memory }

func (s small) Put(ctx context.Context, name string, data []byte) error {
	used := len(data)
	for _, o := range s.all() {
		used += len(o.data)
	}
	if len(data) > 0 && used > 100_000 {
		return syscall.ENOSPC
	}
	return s.memory.Put(ctx, name, data)
}

func TestCreate_reclaimsTheSpaceOfBackupsThatFailedOrWereKilled(t *testing.T) {
	a, files := inMemory(nil)
	a.Location = small{files}
	newTable(1, 200).backUp(t, a)
	before := files.all()
	_, err := a.Create(t.Context(), false, newTable(2, 2000).send)
	require.ErrorIs(t, err, syscall.ENOSPC)
	assert.Equal(t, before, files.all())

	files.objects[Blob{Name: strings.Repeat("a", 64)}.path(nil)] = stored{data: make([]byte, 75_000)}
	newTable(3, 200).backUp(t, a)
}

func TestCreate_outlastsAnOutageOfMinutesButNotOfHours(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, outage := range []time.Duration{time.Second, 4 * time.Minute, time.Hour} {
			a, files := inMemory(nil)
			a.Location = retrying{files, func(string) {}}
			changes := 0
			end := time.Now().Add(outage)
			files.fail = func() error {
				changes++
				if changes > 2 && time.Now().Before(end) {
					return errPassing
				}
				return nil
			}
			_, err := a.Create(t.Context(), false, newTable(1, 500).send)
			assert.Equal(t, outage < retryTime, err == nil, "%v: %v", outage, err)
		}
	})
}
