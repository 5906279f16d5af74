package grouptest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// copyOf copies the data of a stopped member.
func copyOf(t *testing.T, m *member) string {
	t.Helper()
	dir := t.TempDir()
	// The reserve is large and holds no data. The next start creates it again.
	if err := os.RemoveAll(filepath.Join(m.dir, "reserve")); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(dir, os.DirFS(m.dir)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// putBack makes the data of a stopped member that of a copy.
func putBack(t *testing.T, m *member, copied string) {
	t.Helper()
	if err := os.RemoveAll(m.dir); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(m.dir, os.DirFS(copied)); err != nil {
		t.Fatal(err)
	}
}

// longLease keeps a master in its place for a while after it has lost its majority.
func longLease(o raftengine.Options) raftengine.Options {
	o.HeartbeatTimeout = 4 * time.Second
	o.ElectionTimeout = 4 * time.Second
	return o
}

// TestOldCopy_doesNotMakeTheOthersForget: nobody can keep a member that was started from an older copy from
// electing one that was away, but the member that has what the two lack must keep it and say so.
func TestOldCopy_doesNotMakeTheOthersForget(t *testing.T) {
	for _, c := range []struct {
		name string
		// cut: the member that knows more runs all the time, and cannot be reached for a while.
		// outrun: the others have dropped the log from which they could tell what it lacks.
		// later: the others have agreed on a later term than the one of the entries that they lack.
		// ahead: these entries are of a later term than any of the others, so Raft would make the member the master.
		// leads: the member still takes itself for the master when it can be reached again.
		cut, outrun, later, ahead, leads bool
	}{
		{name: "killed"}, {name: "killed, and a later term", later: true}, {name: "killed, and the others have dropped their log", outrun: true},
		{name: "cut off", cut: true}, {name: "killed, in a later term", ahead: true},
		{name: "cut off, in a later term, and the others have dropped their log", cut: true, outrun: true, ahead: true},
		{name: "cut off, in a later term, and still the master", cut: true, ahead: true, leads: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			g := newGroupOf(t, 3, func(m *member) {
				m.options = smallLog
				if c.leads && m.id == "b" {
					m.options = longLease
				}
			})
			a, b, behind := g.members[0], g.members[1], g.members[2]
			g.addMany(rows("both", 20))
			g.wantEverywhere(rows("both", 20))
			a.kill()
			copied := copyOf(t, a)
			behind.kill()
			a.start()
			for range 3 {
				if !c.ahead {
					break
				}
				if err := g.onMaster(func(m *member) error { return m.engine.HandOver(testContext(t), "") }); err != nil {
					t.Fatal(err)
				}
			}
			if c.leads {
				require.NoError(t, g.onMaster(func(m *member) error { return m.engine.HandOver(testContext(t), b.id) }))
			}
			g.addMany(rows("last", 20))
			want := append(rows("both", 20), rows("last", 20)...)
			g.wantEverywhere(want)

			a.kill()
			if c.cut {
				b.cut.Store(true)
			} else {
				b.kill()
			}
			putBack(t, a, copied)
			a.start()
			behind.start()
			g.add("new", b)
			if c.later {
				for _, m := range []*member{a, behind} { // they agree on a later term
					m.kill()
					m.start()
				}
				g.add("later", b)
			}
			if c.outrun {
				others := &group{t: t, members: []*member{a, behind}}
				others.outrun("more")
			}

			if c.cut {
				b.cut.Store(false)
			} else {
				b.start()
			}
			// The two are a majority, and neither helps b to a mastership that would make them forget "new". So it is b
			// that keeps what it has, without another election, whatever terms the three have come to.
			var err error
			select {
			case err = <-b.fatal:
			case err = <-a.fatal:
				t.Fatalf("a member of the majority stops: %v", err)
			case err = <-behind.fatal:
				t.Fatalf("a member of the majority stops: %v", err)
			case <-time.After(waitLimit):
				t.Fatal("nobody says that there are entries which the master lacks")
			}
			if !strings.Contains(err.Error(), "set-1") || !strings.Contains(err.Error(), "switchyard recover "+b.dir) {
				t.Errorf("the error does not say what happened and what to do: %v", err)
			}
			b.kill()
			g.add("goes on", b)
			tr := b.transport() // the refused start tells the others with it
			defer tr.Close()
			if _, err := raftengine.Open(testContext(t), raftengine.Options{Dir: b.dir, Machine: list{}, BucketCount: 16, Transport: tr}); err == nil || !strings.Contains(err.Error(), "set-1") {
				t.Fatalf("the next start: %v", err)
			}

			// A person decides for the data of the member that kept it.
			a.kill()
			behind.kill()
			if _, err := raftengine.Recover(b.dir, raftengine.RecoverOptions{}); err != nil {
				t.Fatal(err)
			}
			b.start()
			await.True(t, "it is the master", func() bool { return b.engine.Status().State == engine.Master })
			if got := b.names(); !slices.Equal(got, want) {
				t.Errorf("it has %d rows, not the %d that were acknowledged", len(got), len(want))
			}
		})
	}
}

// TestOldCopy_nobodyStopsAsLongAsTheOthersNeedIt: when two members each have what the other one lacks, and the third one
// is away, neither may become the master, and both say why. The third one decides.
func TestOldCopy_nobodyStopsAsLongAsTheOthersNeedIt(t *testing.T) {
	g := newGroup(t, 3)
	a, b, behind := g.members[0], g.members[1], g.members[2]
	g.addMany(rows("both", 5))
	g.wantEverywhere(rows("both", 5))
	a.kill()
	copied := copyOf(t, a)
	behind.kill()
	a.start()
	g.add("last")
	g.wantEverywhere(append(rows("both", 5), "last"))
	a.kill()
	b.cut.Store(true)
	putBack(t, a, copied)
	a.start()
	behind.start()
	g.add("new", b)
	await.True(t, "both have it", func() bool { return slices.Contains(a.names(), "new") && slices.Contains(behind.names(), "new") })
	behind.kill()
	b.cut.Store(false)
	for _, x := range []struct{ m, other *member }{{a, b}, {b, a}} {
		await.True(t, "member "+x.m.id+" says why there is no master", func() bool {
			s := x.m.engine.Status()
			if s.State == engine.Failed {
				t.Fatalf("member %s has stopped: %v", x.m.id, s.Err)
			}
			return strings.Contains(s.Warning, "this member and "+x.other.id+" cannot follow each other")
		})
	}

	behind.start()
	select {
	case <-b.fatal:
	case <-time.After(waitLimit):
		t.Fatal("the member that has what the majority lacks does not stop")
	}
	g.add("goes on", b)
	if got := a.names(); !slices.Contains(got, "new") {
		t.Errorf("the majority has lost something: %v", got)
	}

	// The others say so when it is gone, also after they were restarted, until it is filled anew.
	says := func(m *member, want bool) {
		t.Helper()
		await.True(t, fmt.Sprintf("member %s says that b holds what the others forgot: %v", m.id, want), func() bool {
			return want == slices.ContainsFunc(m.engine.Status().Members, func(o engine.Member) bool { return o.ID == "b" && o.HoldsForgotten })
		})
	}
	says(a, true)
	says(behind, true)
	b.kill()
	a.kill()
	a.start()
	says(a, true)
	if err := os.RemoveAll(b.dir); err != nil {
		t.Fatal(err)
	}
	b.start()
	says(a, false)
	says(behind, false)
}
