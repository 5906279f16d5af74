package grouptest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// TestDamage_isFixedByTheOthers: a member of several whose files are damaged needs nobody who
// looks after it.
func TestDamage_isFixedByTheOthers(t *testing.T) {
	t.Parallel()
	for name, parts := range map[string][]string{
		"the log": {"log/"}, "the rows": {"MANIFEST"}, "what the directory says of itself": {"meta.json", "meta.copy.json"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newGroup(t, 3)
			want := rows("a", 50)
			for _, name := range want {
				g.add(name) // each with a sync, so that more follows the damage
			}
			g.wantEverywhere(want)
			victim := g.replica()
			was := victim.engine.Identity()
			victim.kill()
			for _, part := range parts {
				spoil(t, victim.dir, part)
			}
			victim.others = g.addresses
			victim.start()
			if victim.engine.Identity() == was {
				t.Fatal("the damage was not noticed")
			}
			await.True(t, "it has a vote again", victim.votes)
			g.wantEverywhere(want)
			await.True(t, "nothing is left of the damaged data", func() bool {
				_, err := os.Stat(filepath.Join(victim.dir, "damaged"))
				return errors.Is(err, fs.ErrNotExist)
			})
			// It counts as much as before: the group goes on without one of the others.
			for _, m := range g.members {
				if m != victim && m != g.master() {
					m.kill()
					break
				}
			}
			g.add("b")
		})
	}
}

// TestDiscard_makesTheOthersFillAMember: also when it is the master.
func TestDiscard_makesTheOthersFillAMember(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	want := rows("a", 100)
	g.addMany(want)
	for _, victim := range []*member{g.master(), g.replica()} {
		reason := errors.New("its rows differ")
		if err := victim.engine.Discard(reason); err != nil {
			t.Fatal(err)
		}
		select {
		case err := <-victim.fatal:
			if !errors.Is(err, reason) {
				t.Errorf("it failed with %v", err)
			}
		case <-time.After(waitLimit):
			t.Fatal("it goes on")
		}
		was := victim.engine.Identity()
		victim.kill()
		victim.start()
		// If the others have no master yet, it starts with its old data, and ends again once they can spare it.
		await.True(t, "it has a vote again", func() bool {
			victim.revive()
			return victim.engine.Identity() != was && victim.votes()
		})
		g.wantEverywhere(want)
	}
}

// TestDamage_ofAMemberAloneIsForAPerson: nobody else has its data, so nothing may be done to it.
func TestDamage_ofAMemberAloneIsForAPerson(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 1)
	for _, name := range rows("a", 50) {
		g.add(name) // each with a sync, so that more follows the damage
	}
	m := g.members[0]
	if err := m.engine.Discard(errors.New("no")); !errors.Is(err, shard.InvalidConfig) {
		t.Errorf("data that nobody else has can be discarded: %v", err)
	}
	m.kill()
	spoil(t, m.dir, "log/")
	before := files(t, m.dir)
	e, err := raftengine.Open(testContext(t), raftengine.Options{Dir: m.dir, Machine: list{}, BucketCount: 16, Transport: m.transport()})
	if err == nil {
		_ = e.Close(testContext(t))
		t.Fatal("damaged data that nobody else has was opened")
	}
	if !slices.Equal(files(t, m.dir), before) {
		t.Errorf("the directory has %q, and had %q", files(t, m.dir), before)
	}
}

// TestDamage_ofAMemberThatIsNeeded: without it there is no majority, so it keeps its log and its vote
// until the others can spare it.
func TestDamage_ofAMemberThatIsNeeded(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	want := rows("a", 20)
	g.addMany(want)
	g.wantEverywhere(want)
	away, victim := g.replica(), g.master()
	away.kill()
	for _, m := range g.members {
		if m != away && m != victim {
			await.True(t, "the master notices", func() bool { return !victim.engine.CanSpare(m.engine.Identity(), 0) })
		}
	}
	was := victim.engine.Identity()
	if err := victim.engine.Discard(errors.New("its rows differ")); err != nil {
		t.Fatal(err)
	}
	<-victim.fatal
	victim.kill()
	victim.start()
	if victim.engine.Identity() != was {
		t.Fatal("a member that was needed gave up its data")
	}
	if s := victim.engine.Status(); s.State != engine.Damaged || !s.Incomplete || s.Warning == "" {
		t.Errorf("its status is %v, %q", s.State, s.Warning)
	}
	g.add("b")
	if g.master() == victim {
		t.Error("a member whose rows are damaged is the master")
	}
	away.start()
	await.True(t, "it is rebuilt", func() bool {
		victim.revive()
		return victim.engine.Identity() != was && victim.votes()
	})
	g.wantEverywhere(append(want, "b"))
}

// TestDamage_ofAMemberThatForgotEntries: a log that ends before the rows is intact in itself, but lacks what
// the member has promised to keep. So it must not vote, and gives up nothing before the others are there.
func TestDamage_ofAMemberThatForgotEntries(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	want := rows("a", 20)
	g.addMany(want)
	g.wantEverywhere(want)
	victim := g.replica()
	was := victim.engine.Identity()
	victim.kill()
	log, older := filepath.Join(victim.dir, "log"), filepath.Join(t.TempDir(), "log")
	if err := os.CopyFS(older, os.DirFS(log)); err != nil {
		t.Fatal(err)
	}
	victim.start()
	more := rows("b", 20)
	g.addMany(more)
	want = append(want, more...)
	g.wantEverywhere(want)
	if err := victim.engine.Close(testContext(t)); err != nil { // it writes the rows
		t.Fatal(err)
	}
	for _, m := range g.members {
		m.kill()
	}
	if err := errors.Join(os.RemoveAll(log), os.Rename(older, log)); err != nil {
		t.Fatal(err)
	}
	victim.start()
	if s := victim.engine.Status(); s.State != engine.Damaged || len(s.Members) > 0 || victim.engine.Identity() != was {
		t.Errorf("%s takes part as %s: %+v", was, victim.engine.Identity(), s)
	}
	for _, m := range g.members {
		if m != victim {
			m.start()
		}
	}
	await.True(t, "it is rebuilt", func() bool {
		victim.revive()
		return victim.engine.Identity() != was && victim.votes()
	})
	g.wantEverywhere(want)
}

// TestDamage_ofAMemberWithoutALog: its rows are damaged too, so nothing tells how much it has promised to keep.
func TestDamage_ofAMemberWithoutALog(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	want := rows("a", 20)
	g.addMany(want)
	g.wantEverywhere(want)
	victim := g.replica()
	was := victim.engine.Identity()
	for _, m := range g.members {
		m.kill()
	}
	if err := os.RemoveAll(filepath.Join(victim.dir, "log")); err != nil {
		t.Fatal(err)
	}
	spoil(t, victim.dir, "MANIFEST")
	victim.start()
	if s := victim.engine.Status(); len(s.Members) > 0 {
		t.Errorf("%s takes part: %+v", victim.engine.Identity(), s)
	}
	for _, m := range g.members {
		if m != victim {
			m.start()
		}
	}
	await.True(t, "it is rebuilt", func() bool {
		victim.revive()
		return victim.engine.Identity() != was && victim.votes()
	})
	g.wantEverywhere(want)
}

// TestDamage_endsWithASnapshot: a member without rows that is far behind gets those of the master, and is
// whole again without having given up anything.
func TestDamage_endsWithASnapshot(t *testing.T) {
	t.Parallel()
	g := newGroupOf(t, 3, func(m *member) { m.options = smallLog })
	want := rows("a", 50)
	g.addMany(want)
	g.wantEverywhere(want)
	victim := g.replica()
	was := victim.engine.Identity()
	var other *member
	for _, m := range g.members {
		if m != victim && m != g.master() {
			other = m
		}
	}
	other.kill()
	master := g.master()
	await.True(t, "the master notices", func() bool { return !master.engine.CanSpare(was, 0) })
	if err := victim.engine.Discard(errors.New("its rows differ")); err != nil {
		t.Fatal(err)
	}
	<-victim.fatal
	victim.kill()
	other.start()
	want = append(want, g.outrun("b")...)
	g.wantEverywhere(want)
	other.kill()
	victim.start()
	if s := victim.engine.Status(); s.State != engine.Damaged {
		t.Errorf("its status is %v, %q", s.State, s.Warning)
	}
	await.True(t, "it is whole again", func() bool {
		victim.revive()
		return victim.engine.Status().State == engine.Replica && victim.votes()
	})
	g.wantEverywhere(want)
	if now := victim.engine.Identity(); now != was {
		t.Errorf("it is %s now, and was %s", now, was)
	}
}

// TestDamage_foundByAStartIsFixedByIt: the process does not have to end for it.
func TestDamage_foundByAStartIsFixedByIt(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	var want []string
	for i := range 300 {
		want = append(want, fmt.Sprintf("a%03d%s", i, noise(i)))
	}
	g.addMany(want)
	g.wantEverywhere(want)
	m := g.replica()
	was := m.engine.Identity()
	if err := m.engine.Close(testContext(t)); err != nil { // it flushes the rows
		t.Fatal(err)
	}
	m.kill()
	spoil(t, m.dir, ".sst")
	m.options = func(o raftengine.Options) raftengine.Options { o.Machine = scanning{}; return o }
	m.start()
	if m.engine.Identity() == was {
		t.Fatal("the damage was not noticed")
	}
	await.True(t, "it has a vote again", m.votes)
	g.wantEverywhere(want)
	select {
	case err := <-m.fatal:
		t.Errorf("a member that runs was said to have failed: %v", err)
	default:
	}
}

// TestUnreadableDisk_isFixedByTheOthers: a part of the disk that can never be read again ends
// each run of the member, until the others rebuild it elsewhere.
func TestUnreadableDisk_isFixedByTheOthers(t *testing.T) {
	t.Parallel()
	var victim atomic.Pointer[member]
	g := newGroupOf(t, 3, func(m *member) {
		faulty := errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if victim.Load() != m || op.Kind != errorfs.OpFileReadAt || !strings.HasSuffix(op.Path, ".sst") {
				return nil
			}
			if _, err := os.Stat(filepath.Join(m.dir, "damaged")); err == nil {
				return nil // the new tables lie elsewhere on the disk
			}
			return &fs.PathError{Op: "read", Path: op.Path, Err: syscall.EIO}
		}))
		m.options = func(o raftengine.Options) raftengine.Options { return smallLog(o).WithFS(faulty) }
	})
	want := g.outrun("a")
	m := g.replica()
	was := m.engine.Identity()
	victim.Store(m)
	// Whoever reads its rows meets the fault. That may be the start itself, which then quarantines
	// them at once; otherwise a view ends the member, and its next start does.
	m.kill()
	m.start()
	if m.engine.Identity() == was {
		_ = m.engine.View(testContext(t), func(r engine.Reader) error {
			return r.Scan(firstKey, lastKey, false, func(_, _ []byte) bool { return true })
		})
		<-m.fatal
		m.kill()
		m.start()
	}
	if m.engine.Identity() == was {
		t.Fatal("it goes on with what it cannot read")
	}
	await.True(t, "it has a vote again", m.votes)
	victim.Store(nil)
	g.wantEverywhere(want)
}

// TestDamage_ofTheMastersSnapshot: nothing reads a snapshot before another member needs it, and that
// member then has to be filled from a new one, also when nobody writes.
func TestDamage_ofTheMastersSnapshot(t *testing.T) {
	t.Parallel()
	g := newGroupOf(t, 3, func(m *member) { m.options = smallLog })
	want := g.outrun("a")
	g.wantEverywhere(want)
	victim := g.replica()
	victim.lose()
	spoil(t, filepath.Join(g.master().dir, "snapshots"), "MANIFEST")
	victim.start()
	g.wantEverywhere(want)
}
