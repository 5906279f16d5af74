package grouptest

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// lose stops a member and removes all that it has.
func (m *member) lose() {
	m.t.Helper()
	m.kill()
	if err := os.RemoveAll(m.dir); err != nil {
		m.t.Fatal(err)
	}
}

// loseAllBut stops all members, and only one keeps what it has.
func (g *group) loseAllBut(survivor *member) {
	g.t.Helper()
	for _, m := range g.members {
		if m == survivor {
			m.kill()
		} else {
			m.lose()
		}
	}
}

// recoverAlone recovers a member whose data lies in dir, starts it, and adds the others anew.
func (g *group) recoverAlone(m *member, dir string, o raftengine.RecoverOptions, want []string) raftengine.Recovery {
	g.t.Helper()
	r, err := raftengine.Recover(dir, o)
	if err != nil {
		g.t.Fatal(err)
	}
	m.start()
	await.True(g.t, "the member is the master", func() bool { return m.engine.Status().State == engine.Master })
	g.wantEverywhere(want)
	g.add("z1")
	for _, other := range g.members {
		if other == m {
			continue
		}
		other.start()
		err := g.onMaster(func(at *member) error {
			return at.engine.AddMember(testContext(g.t), engine.Member{ID: other.id, Address: other.address, Voter: true})
		})
		if err != nil {
			g.t.Fatal(err)
		}
	}
	g.add("z2")
	g.wantEverywhere(append(slices.Clone(want), "z1", "z2"))
	return r
}

// TestRecover_fromTheOneMemberThatHasItsData: the other two lost theirs, and come back empty.
func TestRecover_fromTheOneMemberThatHasItsData(t *testing.T) {
	t.Parallel()
	for name, small := range map[string]bool{"with its whole log": false, "with a log that was cut behind a snapshot": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newGroupOf(t, 3, func(m *member) {
				if small {
					m.options = smallLog
				}
			})
			want := rows("a", 100)
			g.addMany(want)
			if small {
				want = append(want, g.outrun("b")...)
			}
			g.wantEverywhere(want)
			survivor := g.replica()
			was := survivor.engine.Identity()
			g.loseAllBut(survivor)
			g.recoverAlone(survivor, survivor.dir, raftengine.RecoverOptions{}, want)
			if survivor.engine.Identity() == was {
				t.Error("the member has its old identity, for which others could take it")
			}
			// It is a group like any other: it goes on without one of its members.
			g.master().kill()
			g.add("z3")
		})
	}
}

// TestRecover_ofADamagedLog: what can be read counts, when the operator says so.
func TestRecover_ofADamagedLog(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	all := rows("a", 50)
	for i, name := range all {
		g.add(name)
		// A replica that falls behind could get all rows in one frame, and the damage would leave none.
		g.wantEverywhere(all[:i+1])
	}
	survivor := g.replica()
	g.loseAllBut(survivor)
	spoil(t, survivor.dir, "log/")
	before := files(t, survivor.dir)
	if _, err := raftengine.Recover(survivor.dir, raftengine.RecoverOptions{}); err == nil || !strings.Contains(err.Error(), "--repair") {
		t.Fatalf("damage was taken without a word: %v", err)
	}
	if now := files(t, survivor.dir); !slices.Equal(now, before) {
		t.Errorf("a refusal left %q, there was %q", now, before)
	}
	var told raftengine.Recovery
	r, err := raftengine.Recover(survivor.dir, raftengine.RecoverOptions{Repair: true, Confirm: func(r raftengine.Recovery) error {
		told = r
		return errors.New("no")
	}})
	if err == nil || told.Damage == "" || told.LostFrom != r.LastEntry+1 {
		t.Fatalf("told %+v, %v", told, err)
	}
	if _, err := raftengine.Recover(survivor.dir, raftengine.RecoverOptions{Repair: true}); err != nil {
		t.Fatal(err)
	}
	survivor.start()
	await.True(t, "the member is the master", func() bool { return survivor.engine.Status().State == engine.Master })
	got := survivor.names()
	if len(got) == 0 || len(got) == len(all) || !slices.Equal(got, all[:len(got)]) {
		t.Errorf("it has %q", got)
	}
	g.add("z")
}

// TestRecover_losesNothingThatIsInOnePlace: what is damaged in the log is in the rows, or the other way round.
func TestRecover_losesNothingThatIsInOnePlace(t *testing.T) {
	t.Parallel()
	remove := func(part string) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			if err := os.RemoveAll(filepath.Join(dir, part)); err != nil {
				t.Fatal(err)
			}
		}
	}
	for name, damage := range map[string]func(*testing.T, string){
		"the log ends before the rows": func(t *testing.T, dir string) { spoil(t, dir, "log/") },
		"the log is gone":              remove("log"),
		"the vote is damaged":          func(t *testing.T, dir string) { spoil(t, dir, "log/stable") },
		"the rows are damaged":         func(t *testing.T, dir string) { spoil(t, dir, "MANIFEST") },
		"the rows are gone":            remove("rows"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newGroup(t, 3)
			want := rows("a", 50)
			for _, name := range want {
				g.add(name)
			}
			g.wantEverywhere(want)
			survivor := g.replica()
			if err := survivor.engine.Close(testContext(t)); err != nil { // it flushes the rows
				t.Fatal(err)
			}
			g.loseAllBut(survivor)
			damage(t, survivor.dir)
			g.recoverAlone(survivor, survivor.dir, raftengine.RecoverOptions{Repair: true}, want)
		})
	}
}

// TestRecover_ofQuarantinedData: a member quarantined its data, and the others were lost before they had filled it again.
func TestRecover_ofQuarantinedData(t *testing.T) {
	t.Parallel()
	for name, cutShort := range map[string]bool{"at once": false, "when it was cut short before": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			recoverQuarantined(t, cutShort)
		})
	}
}

func recoverQuarantined(t *testing.T, cutShort bool) {
	g := newGroup(t, 3)
	want := rows("a", 50)
	g.addMany(want)
	g.wantEverywhere(want)
	victim := g.replica()
	g.loseAllBut(victim)
	victim.beginQuarantine(t)
	victim.start()
	victim.kill()
	if _, err := raftengine.Recover(victim.dir, raftengine.RecoverOptions{}); err == nil || !strings.Contains(err.Error(), filepath.Join(victim.dir, "damaged")) {
		t.Fatalf("an empty member was recovered: %v", err)
	}
	if cutShort {
		// As a crash leaves it when only the log has been put back.
		for _, name := range []string{"meta.json", "log"} {
			if err := os.RemoveAll(filepath.Join(victim.dir, name)); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.Rename(filepath.Join(victim.dir, "damaged", "log"), filepath.Join(victim.dir, "log")); err != nil {
			t.Fatal(err)
		}
	}
	r := g.recoverAlone(victim, filepath.Join(victim.dir, "damaged"), raftengine.RecoverOptions{}, want)
	if _, err := os.Stat(r.SetAside); err != nil {
		t.Errorf("what was not used is gone: %v", err)
	}
}

// TestRecover_whenTheDirectoryDoesNotKnowWhatItIs: meta.json and its copy are damaged.
func TestRecover_whenTheDirectoryDoesNotKnowWhatItIs(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	want := rows("a", 50)
	g.addMany(want)
	g.wantEverywhere(want)
	survivor := g.members[1]
	g.loseAllBut(survivor)
	spoil(t, survivor.dir, "meta.json")
	spoil(t, survivor.dir, "meta.copy.json")
	if _, err := raftengine.Recover(survivor.dir, raftengine.RecoverOptions{}); err == nil {
		t.Fatal("it was recovered without a name")
	}
	g.recoverAlone(survivor, survivor.dir, raftengine.RecoverOptions{Member: survivor.id, BucketCount: 16}, want)
}

// TestRecover_usesASnapshotThatWasOnlyReceived: a member that was far behind got one, and was killed before it took over its rows.
func TestRecover_usesASnapshotThatWasOnlyReceived(t *testing.T) {
	t.Parallel()
	g := newGroupOf(t, 3, func(m *member) { m.options = smallLog })
	g.addMany(rows("a", 20))
	survivor := g.replica()
	survivor.kill()
	all := append(rows("a", 20), g.outrun("b")...)
	from := g.master()
	for _, m := range g.members {
		m.kill()
	}
	to := filepath.Join(survivor.dir, "snapshots")
	if err := errors.Join(os.RemoveAll(to), os.CopyFS(to, os.DirFS(filepath.Join(from.dir, "snapshots")))); err != nil {
		t.Fatal(err)
	}
	for _, m := range g.members {
		if m != survivor {
			m.lose()
		}
	}
	if _, err := raftengine.Recover(survivor.dir, raftengine.RecoverOptions{}); err != nil {
		t.Fatal(err)
	}
	survivor.start()
	g.add("z")
	if got := len(survivor.names()); got < len(all)/2 {
		t.Errorf("it has %d rows of %d", got, len(all))
	}
}

// TestRecover_keepsFormerMembersOut: the others come back after all, with their old data. They are a majority of the
// old group, and must neither reach the member that goes on without them nor be added to it.
func TestRecover_keepsFormerMembersOut(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	want := rows("a", 20)
	g.addMany(want)
	g.wantEverywhere(want)
	survivor := g.members[0]
	for _, m := range g.members {
		m.kill()
	}
	if _, err := raftengine.Recover(survivor.dir, raftengine.RecoverOptions{}); err != nil {
		t.Fatal(err)
	}
	survivor.start()
	g.add("z")
	var asked atomic.Int32
	count := func(ctx context.Context, method string, req, reply any, c *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
		err := call(ctx, method, req, reply, c, o...)
		if err == nil && strings.HasSuffix(method, "/Identify") {
			asked.Add(1)
		}
		return err
	}
	for _, m := range g.members[1:] {
		m.dial = append(m.dial, grpc.WithChainUnaryInterceptor(count))
		m.start()
	}
	g.add("old", survivor)
	// Whatever it makes of an answer is done before it asks again.
	await.True(t, "the old group has asked who its third member is", func() bool { return asked.Load() >= 3 })
	former := g.members[1]
	err := survivor.engine.AddMember(testContext(t), engine.Member{ID: former.id, Address: former.address, Voter: true})
	if !errors.Is(err, shard.NonEmpty) {
		t.Errorf("a member with the data of the old group was added: %v", err)
	}
	if s := survivor.engine.Status(); s.State != engine.Master || len(s.Members) != 1 {
		t.Errorf("it is not the master of a group of its own any more: %+v", s)
	}
	if got := survivor.names(); !slices.Equal(got, append(want, "z")) {
		t.Errorf("it has %q", got)
	}
}

// replaying is a list that looks, with every command, at what the directory says about its group.
type replaying struct {
	list
	t    *testing.T
	meta string
}

func (r replaying) Apply(tx engine.Tx, cmd *engine.Command) ([]byte, error) {
	if text, err := os.ReadFile(r.meta); err != nil || bytes.Contains(text, []byte(`"several"`)) {
		r.t.Errorf("others are said to have the data: %s %v", text, err)
	}
	return r.list.Apply(tx, cmd)
}

// TestRecover_neverCountsOnTheLostMembersAgain: they are still in the log that the next start applies. Damage that
// is found meanwhile must not end with the last copy in quarantine.
func TestRecover_neverCountsOnTheLostMembersAgain(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	want := rows("a", 20)
	g.addMany(want)
	g.wantEverywhere(want)
	survivor := g.replica()
	g.loseAllBut(survivor)
	if _, err := raftengine.Recover(survivor.dir, raftengine.RecoverOptions{}); err != nil {
		t.Fatal(err)
	}
	survivor.options = func(o raftengine.Options) raftengine.Options {
		o.Machine = replaying{t: t, meta: filepath.Join(survivor.dir, "meta.json")}
		return o
	}
	survivor.start()
	g.add("z")
	g.wantEverywhere(append(want, "z"))
}

// TestRecover_refuses what is none of a stopped member's directories.
func TestRecover_refuses(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 1)
	g.add("a")
	if _, err := raftengine.Recover(g.members[0].dir, raftengine.RecoverOptions{}); err == nil || !strings.Contains(err.Error(), "it is in use by another process") {
		t.Errorf("the directory of a member that runs: %v", err)
	}
	empty := t.TempDir()
	if _, err := raftengine.Recover(empty, raftengine.RecoverOptions{}); !errors.Is(err, raftengine.ErrNoData) {
		t.Errorf("an empty directory: %v", err)
	}
	if left := files(t, empty); len(left) > 0 {
		t.Errorf("the empty directory has %q", left)
	}
}
