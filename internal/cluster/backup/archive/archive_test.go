package archive

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/record"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// memory is a location that follows the clock of synctest, and can fail.
type memory struct {
	mu      sync.Mutex
	objects map[string]stored
	// fail, if set, is asked before each change.
	fail func() error
}

type stored struct {
	data []byte
	at   time.Time
}

func (m *memory) String() string { return "memory" }

func (m *memory) change(fn func()) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fail != nil {
		if err := m.fail(); err != nil {
			return err
		}
	}
	fn()
	return nil
}

func (m *memory) Put(_ context.Context, name string, data []byte) error {
	return m.change(func() { m.objects[name] = stored{slices.Clone(data), time.Now()} })
}

func (m *memory) Delete(_ context.Context, name string) error {
	return m.change(func() { delete(m.objects, name) })
}

func (m *memory) all() map[string]stored {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.objects)
}

func (m *memory) Get(_ context.Context, name string, _ int64) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if o, ok := m.objects[name]; ok {
		return slices.Clone(o.data), nil
	}
	return nil, fs.ErrNotExist
}

func (m *memory) List(_ context.Context, dir string, fn func(Object) error) error {
	for name, o := range m.all() {
		if strings.HasPrefix(name, dir+"/") {
			if err := fn(Object{name, int64(len(o.data)), o.at}); err != nil {
				return err
			}
		}
	}
	return nil
}

func inMemory(key *Key) (*Archive, *memory) {
	m := &memory{objects: map[string]stored{}}
	return &Archive{Location: m, Key: key, partBytes: 8 << 10}, m
}

func newKey(t *testing.T) *Key {
	key, err := ParseKey(NewKeyText())
	require.NoError(t, err)
	return key
}

// table is the rows of a store, by number.
type table struct {
	rows    map[uint32][]byte
	rnd     *rand.Rand
	cluster string
	clock   time.Time
}

func newTable(seed uint64, rows uint32) *table {
	tb := &table{rows: map[uint32][]byte{}, rnd: rand.New(rand.NewPCG(seed, 0)), cluster: "one", clock: time.Unix(1e9, 0)}
	for i := range rows {
		tb.put(i)
	}
	return tb
}

func (tb *table) put(i uint32) {
	value := []byte("hash, and a secret: ")
	for range 12 {
		value = binary.BigEndian.AppendUint64(value, tb.rnd.Uint64())
	}
	tb.rows[i] = value
}

func (tb *table) list() (list []byte) {
	for _, i := range slices.Sorted(maps.Keys(tb.rows)) {
		list = record.Record{Key: binary.BigEndian.AppendUint32(append(record.Start(1+i/1000), 8), i), Value: tb.rows[i]}.Append(list)
	}
	return list
}

func (tb *table) send(_ context.Context, add func([]byte) error) (Source, Counts, error) {
	tb.clock = tb.clock.Add(time.Hour)
	return Source{Time: tb.clock, Cluster: tb.cluster, BucketCount: 3000}, Counts{Rows: int64(len(tb.rows))}, add(tb.list())
}

func (tb *table) backUp(t *testing.T, a *Archive) *Manifest {
	t.Helper()
	m, err := a.Create(t.Context(), false, tb.send)
	require.NoError(t, err)
	return m
}

func read(ctx context.Context, a *Archive, id string) (all []byte, err error) {
	m, err := a.Get(ctx, id)
	if err != nil {
		return nil, err
	}
	err = a.Read(ctx, m, func(records []byte) error {
		all = append(all, records...)
		return nil
	})
	return all, err
}

func requireRows(t *testing.T, a *Archive, id string, want []byte) {
	t.Helper()
	got, err := read(t.Context(), a, id)
	require.NoError(t, err)
	require.True(t, string(got) == string(want), "backup %s has other rows", id)
}

func TestArchive_everyBackupKeepsItsRowsThroughChangesAndPrunes(t *testing.T) {
	for seed := range uint64(6) {
		a, files := inMemory([]*Key{nil, newKey(t)}[seed%2])
		a.partBytes = []int{256, 2 << 10, 8 << 10}[seed%3] // The smallest needs several blobs for its index.
		tb, want := newTable(seed, 700), map[string][]byte{}
		for range 8 {
			from, n := tb.rnd.Uint32N(2000), tb.rnd.Uint32N([]uint32{3, 30, 600}[tb.rnd.IntN(3)])
			for i, deleting := from, tb.rnd.IntN(2) == 0; i < from+n; i += 1 + tb.rnd.Uint32N(2) {
				if tb.put(i); deleting {
					delete(tb.rows, i)
				}
			}
			id := tb.backUp(t, a).ID
			if want[id] = tb.list(); len(want) > 2 {
				gone := slices.Sorted(maps.Keys(want))[tb.rnd.IntN(len(want))]
				_, err := a.Prune(t.Context(), Retention{Remove: []string{gone}}, false)
				require.NoError(t, err)
				delete(want, gone)
			}
			for id, rows := range want {
				requireRows(t, a, id, rows)
			}
		}
		_, err := a.Prune(t.Context(), Retention{Remove: slices.Collect(maps.Keys(want))}, false)
		require.NoError(t, err)
		assert.Empty(t, files.all())
	}
}

func TestCreate_storesLittleForSmallChangesNightAfterNight(t *testing.T) {
	const rows = 6000
	for name, change := range map[string]func(tb *table, night uint32){
		"scattered": func(tb *table, _ uint32) {
			for range rows / 100 {
				tb.put(tb.rnd.Uint32N(rows))
			}
		},
		"first in, first out": func(tb *table, night uint32) {
			for i := night * rows / 200; i < (night+1)*rows/200; i++ {
				delete(tb.rows, i)
				tb.put(rows + i)
			}
		},
	} {
		a, _ := inMemory(nil)
		a.partBytes = 32 << 10
		tb := newTable(1, rows)
		full, total := tb.backUp(t, a).Added, int64(0)
		const nights = 20
		for night := range uint32(nights) {
			change(tb, night)
			added := tb.backUp(t, a).Added
			if total += added; night == 0 {
				assert.Less(t, added, full/20, name)
			}
		}
		assert.Less(t, total/nights, full/10, name)
	}
}

func TestRead_refusesAnyFileThatIsMissingCutOrChanged(t *testing.T) {
	for _, key := range []*Key{nil, newKey(t)} {
		a, files := inMemory(key)
		tb := newTable(1, 200)
		first := tb.backUp(t, a)
		tb.put(7)
		id := tb.backUp(t, a).ID
		_, err := a.Prune(t.Context(), Retention{Remove: []string{first.ID}}, false)
		require.NoError(t, err)
		for name, o := range files.all() {
			assert.Equal(t, key == nil && strings.Contains(string(o.data), "secret"), strings.Contains(string(o.data), "secret"), name)
			flipped := slices.Clone(o.data)
			flipped[len(flipped)/2] ^= 1
			for _, data := range [][]byte{flipped, o.data[:len(o.data)/2], {}, nil} {
				if files.objects[name] = (stored{data: data}); data == nil {
					delete(files.objects, name)
				}
				_, err := read(t.Context(), a, id)
				assert.True(t, errors.Is(err, ErrDamaged) || errors.Is(err, ErrNotFound) && name == manifestPath(id), "%s: %v", name, err)
			}
			files.objects[name] = o
		}
		requireRows(t, a, id, tb.list())
	}
}

func TestCreate_doesNotInheritDamage(t *testing.T) {
	a, files := inMemory(nil)
	tb := newTable(1, 200)
	tb.backUp(t, a)
	intact := files.all()
	for name := range intact {
		var told []string
		a.Notify = func(text string) { told = append(told, text) }
		files.objects = maps.Clone(intact)
		files.objects[name] = stored{data: []byte("rot")}
		tb.put(3)
		requireRows(t, a, tb.backUp(t, a).ID, tb.list())
		assert.Equal(t, strings.HasPrefix(name, dataDir), len(told) == 1, name)
	}
}

func TestRead_needsTheKeyOfTheBackupAndNoOther(t *testing.T) {
	key := newKey(t)
	for _, c := range []struct {
		written, read *Key
		want          string
	}{{key, nil, "is encrypted"}, {key, newKey(t), "another key"}, {nil, key, "is not encrypted"}} {
		a, _ := inMemory(c.written)
		id := newTable(1, 10).backUp(t, a).ID
		a.Key = c.read
		_, err := read(t.Context(), a, id)
		assert.ErrorIs(t, err, ErrRefused)
		assert.ErrorContains(t, err, c.want)
	}

	a, _ := inMemory(key)
	m := newTable(1, 10).backUp(t, a)
	forger := &Archive{Location: a.Location}
	m.Rows, m.Index = 0, nil
	require.NoError(t, forger.putManifest(t.Context(), m))
	_, err := read(t.Context(), a, m.ID)
	assert.ErrorContains(t, err, "its manifest has been changed")

	m.Format++
	require.NoError(t, a.putManifest(t.Context(), m))
	_, err = read(t.Context(), a, m.ID)
	assert.ErrorContains(t, err, "use a newer one")
}

func TestArchive_listsOnlyWholeBackupsWhereverACreateOrAPruneStops(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for steps, stopped := 0, true; stopped; steps++ {
			a, files := inMemory(nil)
			tb := newTable(1, 200)
			tb.backUp(t, a)
			tb = newTable(2, 200)
			tb.clock = tb.clock.Add(time.Hour)
			left := steps
			files.fail = func() error {
				if left--; left < 0 {
					return errors.New("killed")
				}
				return nil
			}
			_, err := a.Create(t.Context(), false, tb.send)
			if err == nil {
				_, _ = a.Prune(t.Context(), Retention{Last: 1}, false)
			}
			stopped, files.fail = left < 0, nil

			// This waits for the lock of the dead process to expire.
			p, err := a.Prune(t.Context(), Retention{Last: 5}, false)
			require.NoError(t, err, steps)
			require.NotEmpty(t, p.Kept, steps)
			for _, e := range p.Kept {
				require.NoError(t, a.Verify(t.Context(), e.Manifest), steps)
			}
		}
	})
}

func TestPrune_waitsForABackupHoweverLongItTakes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a, files := inMemory(nil)
		tb := newTable(1, 500)
		var pruned atomic.Bool
		var pruning sync.WaitGroup
		m, err := a.Create(t.Context(), false, func(ctx context.Context, add func([]byte) error) (Source, Counts, error) {
			defer func() {
				pruning.Go(func() {
					_, err := (&Archive{Location: files}).Prune(t.Context(), Retention{Last: 1}, false)
					pruned.Store(assert.NoError(t, err))
				})
				time.Sleep(10 * lockExpiry)
				assert.False(t, pruned.Load())
			}()
			return tb.send(ctx, add)
		})
		require.NoError(t, err)
		pruning.Wait()
		assert.True(t, pruned.Load())
		requireRows(t, a, m.ID, tb.list())
	})
}

func TestCreate_failsIfItsLockHasLapsed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a, files := inMemory(nil)
		_, err := a.Create(t.Context(), false, func(ctx context.Context, add func([]byte) error) (Source, Counts, error) {
			_ = files.change(func() { files.fail = func() error { return errors.New("offline") } })
			time.Sleep(lockExpiry)
			files.mu.Lock()
			files.fail = nil
			files.mu.Unlock()
			time.Sleep(lockExpiry)
			return newTable(1, 5).send(ctx, add)
		})
		assert.ErrorIs(t, err, errLockLost)
	})
}

func TestRetention_countsEachStoreByItself(t *testing.T) {
	var all []Entry
	for i, cluster := range []string{"old", "old", "old", "new", "", "new", "new"} {
		e := Entry{ID: fmt.Sprint(i)}
		if cluster != "" {
			e.Manifest = &Manifest{Source: Source{Cluster: "same", Store: cluster, Time: time.Unix(int64(i), 0)}}
		}
		all = append(all, e)
	}
	for want, r := range map[string]Retention{
		"0135": {Last: 1}, "03": {Last: 2}, "01": {Last: 1, Within: 8 * time.Second, Now: time.Unix(10, 0)}, "4": {Remove: []string{"4"}}, "0136": {Last: 1, Remove: []string{"6"}},
	} {
		_, remove := r.split(all)
		got := ""
		for _, e := range remove {
			got += e.ID
		}
		assert.Equal(t, want, got)
	}
}

func TestPrune_removesNothingWhileTheNewestBackupIsDamaged(t *testing.T) {
	for _, missing := range []bool{true, false} {
		a, files := inMemory(nil)
		tb := newTable(1, 100)
		good := tb.backUp(t, a)
		old := files.all()
		tb.put(1)
		bad := tb.backUp(t, a)
		for name := range files.all() {
			if _, ok := old[name]; !ok && name != manifestPath(bad.ID) && name != bad.Index[0].path(nil) {
				if files.objects[name] = (stored{data: []byte("rot")}); missing {
					delete(files.objects, name)
				}
			}
		}
		before := len(files.all())
		_, err := a.Prune(t.Context(), Retention{Last: 1}, false)
		require.ErrorIs(t, err, ErrDamaged)
		assert.Len(t, files.all(), before)

		p, err := a.Prune(t.Context(), Retention{Last: 1, Remove: []string{bad.ID}}, false)
		require.NoError(t, err)
		assert.Equal(t, good.ID, p.Kept[0].ID)
	}
}

func TestPrune_inADirectorySparesOtherKeysAndOtherFiles(t *testing.T) {
	dir := t.TempDir()
	location, err := Locate(filepath.Join(dir, "new", "dir"), os.Getenv, nil)
	require.NoError(t, err)
	old, current := &Archive{Location: location, Key: newKey(t)}, &Archive{Location: location, Key: newKey(t)}
	tb := newTable(1, 50)
	first := tb.backUp(t, old)
	tb.backUp(t, current)
	require.NoError(t, location.Put(t.Context(), "data/notes.txt", []byte("mine")))

	_, err = current.Prune(t.Context(), Retention{Last: 2}, false)
	require.NoError(t, err)
	requireRows(t, old, first.ID, tb.list())

	p, err := current.Prune(t.Context(), Retention{Last: 1}, false)
	require.NoError(t, err)
	assert.Equal(t, first.Stored, p.Bytes)
	assert.FileExists(t, filepath.Join(location.String(), "data", "notes.txt"))
}

func TestLocate_refusesWhatOnlyLooksLikeS3(t *testing.T) {
	for _, name := range []string{"", "s3:/bucket", "s3:bucket", "gs://bucket", "s3://", "s3://id:secret@bucket", "s3://host:9000/bucket/x"} {
		_, err := Locate(name, func(string) string { return "" }, nil)
		if assert.Error(t, err, name) {
			assert.NotContains(t, err.Error(), "secret@")
		}
	}
	l, err := Locate("S3://bucket//a/b/", func(string) string { return "" }, nil)
	require.NoError(t, err)
	assert.Equal(t, "s3://bucket/a/b", l.String())
}
