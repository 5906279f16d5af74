package disk

import (
	"bytes"
	"io"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// create makes a file whose name is durable.
func create(t *testing.T, d *Disk, name string) wal.File {
	f, err := d.Log().Create(name)
	require.NoError(t, err)
	require.NoError(t, d.Log().SyncDir("/"))
	return f
}

func put(t *testing.T, f wal.File, sectors string, first int64) {
	var data []byte
	for _, b := range []byte(sectors) {
		data = append(data, bytes.Repeat([]byte{b}, sectorSize)...)
	}
	_, err := f.WriteAt(data, first*sectorSize)
	require.NoError(t, err)
}

// sectors returns a letter for each sector of a file, and "0" for zeros.
func sectors(t *testing.T, d *Disk, name string) (letters string) {
	f, err := d.Files().Open(name)
	require.NoError(t, err)
	data, err := io.ReadAll(f)
	require.NoError(t, err)
	for sector := range slices.Chunk(data, sectorSize) {
		require.Equal(t, bytes.Repeat(sector[:1], sectorSize), sector)
		letters += string(max(sector[0], '0'))
	}
	return letters
}

// outcomes returns all that a case has returned with many seeds.
func outcomes(t *testing.T, run func(d *Disk) string) []string {
	seen := map[string]bool{}
	bubble.Test(t, func(*testing.T) {
		for seed := range uint64(500) {
			seen[run(New(time.Millisecond, seed))] = true
		}
	})
	return slices.Sorted(maps.Keys(seen))
}

func TestPowerCut_keepsWhatWasSyncedAndAnySectorsOfTheRest(t *testing.T) {
	require.Equal(t, []string{"aa", "aa0", "aab", "ab", "ab0", "abb"}, outcomes(t, func(d *Disk) string {
		f := create(t, d, "/f")
		put(t, f, "aa", 0)
		require.NoError(t, f.Sync())
		put(t, f, "bb", 1)
		d.PowerCut()
		return sectors(t, d, "/f")
	}))
}

func TestSync_doesNotCoverAWriteThatCameWhileItRan(t *testing.T) {
	require.Equal(t, []string{"a", "b"}, outcomes(t, func(d *Disk) string {
		f := create(t, d, "/f")
		put(t, f, "a", 0)
		time.AfterFunc(time.Microsecond, func() { put(t, f, "b", 0) })
		require.NoError(t, f.Sync())
		d.PowerCut()
		return sectors(t, d, "/f")
	}))
}

func TestPowerCut_undoesTheNewestChangesOfNames(t *testing.T) {
	require.Equal(t, []string{"a", "b", "b c"}, outcomes(t, func(d *Disk) string {
		create(t, d, "/a")
		require.NoError(t, d.Files().Rename("/a", "/b"))
		require.NoError(t, d.Files().Link("/b", "/c"))
		d.PowerCut()
		names, err := d.Files().List("/")
		require.NoError(t, err)
		return strings.Join(names, " ")
	}))
}

func TestFill_refusesGrowthUntilSomethingIsRemoved(t *testing.T) {
	d := New(0, 1)
	old := create(t, d, "/old")
	put(t, old, "aa", 0)
	d.Fill(sectorSize)
	f := create(t, d, "/f")
	put(t, f, "a", 0)
	_, err := f.WriteAt([]byte{1}, sectorSize)
	require.ErrorIs(t, err, syscall.ENOSPC)
	put(t, f, "b", 0)
	require.NoError(t, d.Log().Remove("/old"))
	put(t, f, "cc", 1)
	usage, err := d.Files().GetDiskUsage("/")
	require.NoError(t, err)
	require.Zero(t, usage.AvailBytes)
}

func TestSlow_holdsASyncOnlyUntilTheDiskRecovers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := New(time.Millisecond, 1)
		f := create(t, d, "/f")
		d.Slow(time.Hour)
		time.AfterFunc(time.Minute, func() { d.Slow(0) })
		began := time.Now()
		require.NoError(t, f.Sync())
		require.Equal(t, time.Minute, time.Since(began))
	})
}
