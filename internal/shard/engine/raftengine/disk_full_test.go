package raftengine

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// disk is a file system that says how full it is. The reserve counts.
type disk struct {
	vfs.FS
	total uint64
	free  atomic.Int64 // without the reserve
}

func newDisk(fsys vfs.FS, free, total uint64) *disk {
	d := &disk{FS: fsys, total: total}
	d.free.Store(int64(free))
	return d
}

func (d *disk) GetDiskUsage(dir string) (vfs.DiskUsage, error) {
	free := d.free.Load()
	if info, err := d.Stat(d.PathJoin(dir, reserveName)); err == nil {
		free -= info.Size()
	}
	return vfs.DiskUsage{AvailBytes: uint64(max(free, 0)), TotalBytes: d.total}, nil
}

func TestOpen_refusesADiskThatIsFull(t *testing.T) {
	for _, c := range []struct {
		left, of uint64
		full     bool
	}{{0, 1 << 40, true}, {8<<20 - 1, 1 << 40, true}, {8 << 20, 1 << 40, false}, {5 << 20, 300 << 20, true}, {6 << 20, 300 << 20, false}} {
		e, err := Open(testContext(t), Options{Dir: "data", Machine: &book{}, fs: newDisk(vfs.NewMem(), c.left, c.of), Memory: true})
		if err == nil {
			err = e.Close(testContext(t))
		}
		if full := errors.Is(err, shard.StoreFailed) && errors.Is(err, syscall.ENOSPC); full != c.full || !full && err != nil {
			t.Errorf("%d bytes left of %d: %v", c.left, c.of, err)
		}
	}
}

// TestOpen_aFullDiskIsOneSentence: what is wrong, and what to do.
func TestOpen_aFullDiskIsOneSentence(t *testing.T) {
	disk := newDisk(vfs.NewMem(), 3<<20, 1<<40)
	o := Options{Dir: "data", Machine: &book{}, fs: disk, Memory: true}
	says := func(want string) {
		t.Helper()
		var full *FullDiskError
		if _, err := Open(testContext(t), o); !errors.As(err, &full) || full.Error() != want {
			t.Errorf("%v\nwant %s", err, want)
		}
	}
	o.Dir = "memory" // what a store in memory calls it
	says("the disk of memory is full; free at least 5 MiB there, then try again")
	if err := disk.MkdirAll("memory/damaged", 0o755); err != nil {
		t.Fatal(err)
	}
	says(`the disk of memory is full; free at least 5 MiB there, then try again; you may delete memory/damaged if "switchyard shard info" shows a master for this replica set`)
}

// noNewFiles is a file system without space for another file of the log.
type noNewFiles struct {
	wal.FS
	full atomic.Bool
}

func (f *noNewFiles) Create(name string) (wal.File, error) {
	if f.full.Load() {
		return nil, &os.PathError{Op: "open", Path: name, Err: syscall.ENOSPC}
	}
	return f.FS.Create(name)
}

// TestStatus_aWriteThatWaitsForSpaceIsNoHangingDisk, and while a member is rebuilt, it says which data may go.
func TestStatus_aWriteThatWaitsForSpaceIsNoHangingDisk(t *testing.T) {
	disk := &noNewFiles{FS: wal.OS}
	o := Options{Dir: t.TempDir(), logFS: disk, segmentBytes: 16 << 10, StallTimeout: 50 * time.Millisecond}
	e := mustOpen(t, o)
	mustCall(t, e, "add", "a")
	kept := e.fs.PathJoin(e.dir, quarantineDir)
	if err := errors.Join(e.fs.MkdirAll(kept, 0o755), e.updateMeta(func(m *meta) { m.Quarantined, m.Damage = true, "a table is torn" })); err != nil {
		t.Fatal(err)
	}
	disk.full.Store(true)
	answers := make(chan error, 20)
	for i := range cap(answers) { // more than the files that are ready take
		e.Propose(engine.Command{Function: "add", Bucket: 1, Args: fmt.Appendf(nil, "b%02d%s", i, strings.Repeat("x", 8<<10))}, func(_ []byte, err error) { answers <- err })
	}
	await.True(t, "the status says what is missing, and what is damaged", func() bool {
		s := e.Status()
		if strings.Contains(s.Warning, "stalled") {
			t.Fatalf("the status says %q", s.Warning)
		}
		return s.DiskStalled && strings.Contains(s.Warning, "the disk of "+o.Dir+" is full") && strings.Contains(s.Warning, "you may delete "+kept) && strings.Contains(s.Warning, "a table is torn")
	})
	disk.full.Store(false)
	for range cap(answers) {
		if err := <-answers; err != nil {
			t.Error(err)
		}
	}
	await.True(t, "the disk is fine again", func() bool { return !e.Status().DiskStalled })
	mustClose(t, e)
}

// TestOpen_failsWhenTheDiskFillsUpMeanwhile: nobody would be told why it waits.
func TestOpen_failsWhenTheDiskFillsUpMeanwhile(t *testing.T) {
	faults := &logFaults{FS: wal.OS}
	full := error(syscall.ENOSPC)
	faults.write.Store(&full)
	if e, err := Open(testContext(t), Options{Dir: t.TempDir(), Machine: &book{}, logFS: faults}); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("engine %v, error %v", e, err)
	}
}

func TestRoom_aLevelEndsOnlyWithMoreThanItTakes(t *testing.T) {
	l := limitsOf(1000<<20, 0) // refuses below 100 MiB, warns below 200 MiB
	at := roomAmple
	for _, step := range []struct {
		left uint64
		want roomLevel
	}{
		{200, roomAmple}, {199, roomScarce}, {249, roomScarce}, {250, roomAmple}, {199, roomScarce}, {100, roomScarce},
		{99, roomNone}, {124, roomNone}, {125, roomScarce}, {0, roomNone}, {900, roomAmple},
	} {
		if now := l.level(at, step.left<<20); now != step.want {
			t.Fatalf("%d MiB left after level %d: level %d, want %d", step.left, at, now, step.want)
		} else {
			at = now
		}
	}
}

func TestRoom_aMajorityWithRoomGoesOn(t *testing.T) {
	fine, full, gone := otherDisk{answers: true}, otherDisk{election.Condition{Full: true}, true}, otherDisk{}
	for name, c := range map[string]struct {
		full   bool
		others []otherDisk
		refuse bool
	}{
		"alone with room":                    {false, nil, false},
		"alone without":                      {true, nil, true},
		"all have room":                      {false, []otherDisk{fine, fine}, false},
		"one other is full":                  {false, []otherDisk{fine, full}, false},
		"both others are full":               {false, []otherDisk{full, full}, true},
		"one is full and one is gone":        {false, []otherDisk{gone, full}, true},
		"both are gone, which is not this":   {false, []otherDisk{gone, gone}, false},
		"only the master is full":            {true, []otherDisk{fine, fine}, true},
		"the master and one are full":        {true, []otherDisk{fine, full}, true},
		"the other of two has room":          {true, []otherDisk{fine}, true},
		"the other of two is full":           {false, []otherDisk{full}, true},
		"the master and one of four is full": {true, []otherDisk{fine, full, fine, fine}, true},
	} {
		if refuse := refusesData(c.full, c.others); refuse != c.refuse {
			t.Errorf("%s: refuse %v", name, refuse)
		}
	}
}

func TestRoom_whatIsTooFreshToBeToldIsToldLater(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var log strings.Builder
		e := &Engine{room: &room{}, opts: Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}}
		says := func(now roomLevel, text string) {
			t.Helper()
			log.Reset()
			if e.tellRoom(now); !strings.Contains(log.String(), text) || text == "" && log.Len() > 0 {
				t.Errorf("at level %d the log says %q, not %q", now, log.String(), text)
			}
		}
		says(roomScarce, "filling up")
		time.Sleep(tellAgain - 1)
		says(roomNone, "")
		time.Sleep(time.Nanosecond)
		says(roomNone, "nearly full")
		time.Sleep(tellAgain)
		says(roomNone, "")
		says(roomScarce, "space has recovered")
	})
}

// TestRoom_theReserveLetsAFullDiskStart: a queue can be purged only while the store runs.
func TestRoom_theReserveLetsAFullDiskStart(t *testing.T) {
	d := newDisk(vfs.NewMem(), 90<<20, 100<<20)
	o := Options{Dir: t.TempDir(), fs: d}
	exists := func() bool { _, err := d.Stat(d.PathJoin(o.Dir, reserveName)); return err == nil }
	e := mustOpen(t, o)
	await.True(t, "there is a reserve", exists)
	if e.NoRoom() || e.Status().Warning != "" {
		t.Error("an empty disk is called full")
	}
	mustClose(t, e)

	d.free.Store(5 << 20) // what the reserve holds
	e = mustOpen(t, o)
	if exists() {
		t.Error("the start did not take the reserve")
	}
	await.True(t, "the disk is called full", e.NoRoom)
	if s := e.Status(); !strings.Contains(s.Warning, "rejecting new tasks") || s.WarningCode != shard.DiskFull {
		t.Errorf("the status is %+v", s)
	}
	mustCall(t, e, "add", "a") // the engine itself refuses nothing

	d.free.Store(90 << 20)
	await.True(t, "there is room again", func() bool { return !e.NoRoom() })
	mustClose(t, e)
}

// TestRows_aFullDiskIsWaitedFor: what could not be written is in the log and in memory.
func TestRows_aFullDiskIsWaitedFor(t *testing.T) {
	var full atomic.Bool
	var refused atomic.Int64
	faulty := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full.Load() && strings.HasSuffix(op.Path, ".sst") && (op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpCreate) {
			refused.Add(1)
			return &os.PathError{Op: "write", Path: op.Path, Err: syscall.ENOSPC}
		}
		return nil
	}))
	o := Options{Dir: t.TempDir(), fs: faulty, MemTableBytes: 1 << 20}
	e := mustOpen(t, o)
	full.Store(true)
	big := strings.Repeat("x", 64<<10)
	n := 0
	for ; n < 30; n++ { // so many fit into memory
		mustCall(t, e, "add", fmt.Sprintf("%05d%s", n, big))
	}
	await.True(t, "a flush is tried again", func() bool { return refused.Load() >= 4 })
	full.Store(false)
	for range 100 {
		mustCall(t, e, "add", fmt.Sprintf("%05d%s", n, big))
		n++
	}
	if got, _ := contents(t, e); got != uint64(n) {
		t.Errorf("%d rows of %d", got, n)
	}
	mustClose(t, e)
	e = mustOpen(t, o)
	if got, _ := contents(t, e); got != uint64(n) {
		t.Errorf("%d rows of %d after a restart", got, n)
	}
}

func TestWatermark_isFivePercentAtMostOneGiBUnlessSet(t *testing.T) {
	for _, c := range []struct{ total, set, want uint64 }{
		{1 << 40, 0, 1 << 30},
		{10 << 30, 0, 512 << 20},
		{100 << 20, 0, 20 << 20},
		{1 << 40, 50 << 30, 50 << 30},
		{1 << 40, 1, 192 << 20},
	} {
		if l := limitsOf(c.total, c.set); l.refuse != c.want || l.scarce <= l.refuse {
			t.Errorf("%+v: %+v", c, l)
		}
	}
}
