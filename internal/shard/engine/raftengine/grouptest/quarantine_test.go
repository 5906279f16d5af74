package grouptest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// TestQuarantine_endsAlsoAfterACrash: what is left of it must not be taken for the better copy
// when there is damage again.
func TestQuarantine_endsAlsoAfterACrash(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	g.addMany(rows("a", 20))
	m := g.replica()
	await.True(t, "it has its vote", m.votes)
	if err := m.engine.Close(testContext(t)); err != nil { // so that nothing is replayed
		t.Fatal(err)
	}
	m.kill()
	left := filepath.Join(m.dir, "damaged")
	if err := os.MkdirAll(filepath.Join(left, "log"), 0o755); err != nil {
		t.Fatal(err)
	}
	m.start()
	await.True(t, "the quarantine has ended", func() bool {
		_, err := os.Stat(left)
		return errors.Is(err, fs.ErrNotExist)
	})
}

// TestQuarantine_keepsTheLaterCopy: a crash may come after a member got its vote back and before the
// data from before is removed. When there is damage again, the data that had the vote is the one to keep.
func TestQuarantine_keepsTheLaterCopy(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	for _, name := range rows("a", 50) {
		g.add(name)
	}
	m := g.replica()
	await.True(t, "it has its vote", m.votes)
	for _, m := range g.members {
		m.kill() // nobody fills it, which would end the quarantine
	}
	m.beginQuarantine(t)
	earlier := filepath.Join(m.dir, "damaged", "log", "earlier")
	if err := os.MkdirAll(earlier, 0o755); err != nil {
		t.Fatal(err)
	}
	m.start()
	if _, err := os.Stat(earlier); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the earlier data is kept: %v", err)
	}
	if got := files(t, filepath.Join(m.dir, "damaged")); !slices.Contains(got, "rows") {
		t.Errorf("of the later data %q is kept", got)
	}
}

// beginQuarantine leaves the directory of a stopped member as a crash does just after the others have spared it.
func (m *member) beginQuarantine(t *testing.T) {
	t.Helper()
	if err := errors.Join(os.WriteFile(filepath.Join(m.dir, "quarantine"), []byte("its log is damaged"), 0o600), os.Mkdir(filepath.Join(m.dir, "damaged.part"), 0o700)); err != nil {
		t.Fatal(err)
	}
}

// TestQuarantine_needsAPermissionOfThatMoment: a damaged member stops while the others could spare it. Before it is back,
// one of them loses its disk, and the third needs its log and its vote.
func TestQuarantine_needsAPermissionOfThatMoment(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(*member) error{
		"it has found the damage": func(m *member) error {
			if err := m.engine.Discard(errors.New("a table cannot be read")); err != nil {
				return err
			}
			<-m.fatal
			m.kill()
			return nil
		},
		"an earlier release has stored the permission": func(m *member) error {
			m.kill()
			return os.WriteFile(filepath.Join(m.dir, "quarantine"), []byte("damaged data: a table cannot be read\n"), 0o600)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newGroup(t, 3)
			want := rows("a", 50)
			g.addMany(want)
			g.wantEverywhere(want)
			was, damaged := g.identities(), g.replica()
			identity := damaged.engine.Identity()
			if err := stop(damaged); err != nil {
				t.Fatal(err)
			}
			lost := g.replica()
			lost.lose()
			damaged.start()
			if s := damaged.engine.Status(); damaged.engine.Identity() != identity || s.State != engine.Damaged {
				t.Fatalf("%s has started as %s, and is %v", identity, damaged.engine.Identity(), s.State)
			}
			lost.start()
			g.wantRebuilt(was, func(m *member) bool { return m == damaged || m == lost })
			g.add("b")
			g.wantEverywhere(append(want, "b"))
		})
	}
}

// TestRemoveMember_thatIsBeingFilled: neither what it was nor what takes its place stays, and it can
// be added again.
func TestRemoveMember_thatIsBeingFilled(t *testing.T) {
	t.Parallel()
	for name, ready := range map[string]func(victim *member) bool{
		"before the master knows of it": func(*member) bool { return true },
		"when it has been added":        func(victim *member) bool { return len(victim.engine.Status().Members) > 0 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newGroup(t, 3)
			want := rows("a", 50)
			g.addMany(want)
			victim := g.replica()
			victim.lose()
			victim.start()
			await.True(t, name, func() bool { return ready(victim) })
			if err := g.onMaster(func(at *member) error { return at.engine.RemoveMember(testContext(t), victim.id) }); err != nil {
				t.Fatal(err)
			}
			g.add("b")
			if s := g.master().engine.Status(); len(s.Members) != 2 {
				t.Errorf("the group has the members %+v", s.Members)
			}
			err := g.onMaster(func(at *member) error {
				return at.engine.AddMember(testContext(t), engine.Member{ID: victim.id, Address: victim.address, Voter: true})
			})
			if err != nil {
				t.Fatal(err)
			}
			g.wantEverywhere(append(want, "b"))
		})
	}
}
