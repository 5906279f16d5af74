package pebblerows

import (
	"encoding/binary"
	"io"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

const largeBytes = 8 << 10

// blobStore has rows with large values, which follow from their numbers.
type blobStore struct {
	*pebble.DB
	t                 *testing.T
	fs                vfs.FS
	level             feature.Level
	lowOnSpace        atomic.Bool
	failures, damages atomic.Int64
}

func newBlobStore(t *testing.T, fs vfs.FS, level feature.Level) *blobStore {
	s := &blobStore{t: t, fs: fs, level: level}
	require.NoError(t, s.open())
	t.Cleanup(s.close)
	return s
}

func (s *blobStore) open() (err error) {
	o := Options(1<<20, 16<<20)
	SeparateValues(o, func() feature.Level { return s.level }, s.lowOnSpace.Load)
	o.FS = BufferTables(s.fs)
	o.Logger = NoLog{}
	o.EventListener = &pebble.EventListener{
		BackgroundError: func(error) { s.failures.Add(1) },
		DataCorruption:  func(pebble.DataCorruptionInfo) { s.damages.Add(1) },
	}
	s.DB, err = Open("", o)
	return err
}

func (s *blobStore) close() {
	if s.DB != nil {
		require.NoError(s.t, s.Close())
		s.DB = nil
	}
}

func rowOf(i int) (key, value []byte) {
	key = binary.BigEndian.AppendUint32(nil, uint32(i))
	value = make([]byte, largeBytes)
	_, _ = rand.NewChaCha8([32]byte(slices.Repeat(key, 8))).Read(value)
	return key, value
}

func (s *blobStore) set(from, to int) {
	for i := from; i < to; i++ {
		key, value := rowOf(i)
		require.NoError(s.t, s.Set(key, value, pebble.NoSync))
	}
}

// thin deletes all of the first n rows, except every tenth.
func (s *blobStore) thin(n int) {
	for i := range n {
		if i%10 != 0 {
			require.NoError(s.t, s.Delete(binary.BigEndian.AppendUint32(nil, uint32(i)), pebble.NoSync))
		}
	}
	require.NoError(s.t, s.Flush())
}

func (s *blobStore) read(i int) error {
	key, want := rowOf(i)
	r := NewReader(s.DB, false)
	defer func() { _ = r.Close() }() // It repeats the error.
	value, _, err := r.Get(key)
	if err == nil {
		require.Equal(s.t, want, value)
	}
	return err
}

func (s *blobStore) compact() {
	require.NoError(s.t, s.Compact(s.t.Context(), nil, []byte{255}, false))
}

// blobFiles returns those on the disk, and their size.
func (s *blobStore) blobFiles() (names []string, size int64) {
	all, err := s.fs.List("")
	require.NoError(s.t, err)
	for _, name := range all {
		if info, err := s.fs.Stat(name); err == nil && IsBlobFile(name) {
			names = append(names, name)
			size += info.Size()
		}
	}
	slices.Sort(names)
	return names, size
}

func (s *blobStore) verify(name string) error {
	f, err := s.fs.Open(name)
	require.NoError(s.t, err)
	return VerifyFile(name, f, nil)
}

// change replaces the content of a file.
func (s *blobStore) change(name string, edit func([]byte) []byte) {
	f, err := s.fs.Open(name)
	require.NoError(s.t, err)
	content, err := io.ReadAll(f)
	require.NoError(s.t, err)
	require.NoError(s.t, f.Close())
	f, err = s.fs.Create(name, vfs.WriteCategoryUnspecified)
	require.NoError(s.t, err)
	_, err = f.Write(edit(content))
	require.NoError(s.t, err)
	require.NoError(s.t, f.Close())
}

func flipAt(at int) func([]byte) []byte {
	return func(b []byte) []byte {
		b[(at+len(b))%len(b)] ^= 90
		return b
	}
}

func TestLargeValues_stayOutOfCompactionsFromLevelSix(t *testing.T) {
	for level, separate := range map[feature.Level]bool{feature.Fifth: false, feature.Sixth: true} {
		s := newBlobStore(t, vfs.NewMem(), level)
		for _, rows := range [][2]int{{0, 100}, {99, 200}} {
			s.set(rows[0], rows[1])
			require.NoError(t, s.Flush())
		}
		flushed, _ := s.blobFiles()
		s.compact()
		require.Equal(t, separate, s.Metrics().Total().TableBytesCompacted < 5*largeBytes)
		names, _ := s.blobFiles()
		require.Equal(t, flushed, names)
		require.Equal(t, separate, len(names) > 0)
		require.Greater(t, DataBytes(s.Metrics()), uint64(200*largeBytes))
	}
}

func TestBlobFiles_giveBackTheSpaceOfDeletedRows(t *testing.T) {
	const n = 2000
	for name, remove := range map[string]func(*blobStore){
		"one by one": func(s *blobStore) { s.thin(n) },
		"as a range": func(s *blobStore) {
			require.NoError(t, s.DeleteRange([]byte{0, 0, 0, 1}, []byte{255}, pebble.NoSync))
			require.NoError(t, s.Flush())
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newBlobStore(t, vfs.NewMem(), feature.Sixth)
			s.set(0, n)
			s.compact()
			remove(s)
			var shrinker Shrinker
			await.True(t, "most of the space is back", func() bool {
				require.NoError(t, shrinker.Shrink(t.Context(), s.DB, 1, 1))
				_, size := s.blobFiles()
				return size < n*largeBytes/5
			})
			s.close()
			require.NoError(t, s.open())
			require.NoError(t, s.read(0))
			require.NoError(t, withFiles(s.DB, func(files []dataFile) error {
				for _, f := range files {
					require.NoError(t, s.verify(f.name))
				}
				return nil
			}))
		})
	}
}

func TestBlobFiles_keepLittleGarbageOnADiskThatIsLowOnSpace(t *testing.T) {
	const n = 1000
	s := newBlobStore(t, vfs.NewMem(), feature.Sixth)
	s.lowOnSpace.Store(true)
	s.set(0, n)
	s.compact()
	s.thin(n / 5)
	var shrinker Shrinker
	await.True(t, "the space is back", func() bool {
		require.NoError(t, shrinker.Shrink(t.Context(), s.DB, 1, 1))
		_, size := s.blobFiles()
		return size < n*largeBytes*85/100
	})
}

func TestVerifyFile_findsDamageAnywhereInABlobFile(t *testing.T) {
	s := newBlobStore(t, vfs.NewMem(), feature.Sixth)
	s.set(0, 3)
	require.NoError(t, s.Flush())
	names, size := s.blobFiles()
	s.close()
	require.NoError(t, s.verify(names[0]))
	for at := -1; at >= -int(size); at -= 1 - at/100 {
		s.change(names[0], flipAt(at))
		require.True(t, IsDamage(s.verify(names[0])), "byte %d", at)
		s.change(names[0], flipAt(at))
	}
	s.change(names[0], func(b []byte) []byte { return b[10:] })
	require.True(t, IsDamage(s.verify(names[0])))
}

func TestDamagedBlobFile_failsReadsAndRewritesWithoutAPanic(t *testing.T) {
	for name, at := range map[string]int{"a value": 100, "the index": -footerBytes - 8, "the footer": -1} {
		t.Run(name, func(t *testing.T) {
			s := newBlobStore(t, vfs.NewMem(), feature.Sixth)
			s.set(0, 100)
			require.NoError(t, s.Flush())
			names, _ := s.blobFiles()
			s.close()
			s.change(names[0], flipAt(at))
			require.NoError(t, s.open())
			require.True(t, IsDamage(s.read(0)))
			require.Positive(t, s.damages.Load())
			s.thin(100)
			s.compact()
			await.True(t, "the rewrite is reported", func() bool { return s.failures.Load() > 0 })
			_ = s.Close() // It may complain of the file that the rewrite still holds.
			s.DB = nil
		})
	}
}

func TestOpen_refusesAStoreWithoutItsBlobFiles(t *testing.T) {
	s := newBlobStore(t, vfs.NewMem(), feature.Sixth)
	s.set(0, 3)
	require.NoError(t, s.Flush())
	names, _ := s.blobFiles()
	s.close()
	s.change(names[0], func(b []byte) []byte { return b[:100] })
	require.True(t, IsDamage(s.open()))
	require.NoError(t, s.fs.Remove(names[0]))
	err := s.open()
	require.True(t, IsDamage(err))
	require.ErrorContains(t, err, names[0])
}

func TestFullDisk_leavesNoIncompleteBlobFile(t *testing.T) {
	var full atomic.Bool
	s := newBlobStore(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full.Load() && op.Kind == errorfs.OpFileWrite && IsBlobFile(op.Path) {
			return syscall.ENOSPC
		}
		return nil
	})), feature.Sixth)
	whileFull := func(what string, begin func()) {
		full.Store(true)
		before := s.failures.Load()
		begin()
		await.True(t, what+" has failed repeatedly", func() bool { return s.failures.Load() > before+2 })
		full.Store(false)
	}
	whileFull("a flush", func() {
		s.set(0, 100)
		_, err := s.AsyncFlush()
		require.NoError(t, err)
	})
	require.NoError(t, s.Flush())
	whileFull("a rewrite", func() {
		s.thin(100)
		s.compact()
	})
	await.True(t, "only the rewritten file is left", func() bool {
		names, size := s.blobFiles()
		return len(names) == 1 && size < 20*largeBytes && s.Metrics().Compact.NumInProgress == 0
	})
	require.NoError(t, s.read(90))
}
