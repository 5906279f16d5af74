package grouptest

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// TestBootstrap_neverOverwritesAGroupThatExists: also when most of it is gone, and whoever is
// asked to make the new one.
func TestBootstrap_neverOverwritesAGroupThatExists(t *testing.T) {
	t.Parallel()
	g := newGroupOf(t, 3, func(m *member) {
		m.options = func(o raftengine.Options) raftengine.Options { o.ClusterID = "c1"; return o }
	})
	want := rows("a", 20)
	g.addMany(want)
	g.wantEverywhere(want)
	var all []engine.Member
	for _, m := range g.members {
		all = append(all, engine.Member{ID: m.id, Address: m.address, Voter: true})
		m.kill()
	}
	for _, m := range g.members[:2] {
		if err := os.RemoveAll(m.dir); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range g.members {
		m.start()
	}
	if err := g.members[0].engine.Bootstrap(testContext(t), all); !errors.Is(err, shard.NonEmpty) {
		t.Errorf("a new group was made with a member that has data: %v", err)
	}
	// Two that know nothing of the third may become a group; the third keeps what it has.
	if err := g.members[0].engine.Bootstrap(testContext(t), all[:2]); err != nil {
		t.Fatal(err)
	}
	if err := g.members[0].engine.AddMember(testContext(t), all[2]); !errors.Is(err, shard.NonEmpty) {
		t.Errorf("a member with the data of another group was added: %v", err)
	}
	// What is not applied yet waits for a master of its own group.
	if got := g.members[2].engine.Status().Logged; got < uint64(len(want)) {
		t.Errorf("it has %d entries left of %d", got, len(want))
	}
}

// TestDamage_ofTwoMembersAtOnce: both ask the master whether it can do without them, and each of
// them alone could be spared.
func TestDamage_ofTwoMembersAtOnce(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	want := rows("a", 20)
	g.addMany(want)
	g.wantEverywhere(want)
	master := g.master()
	was := g.identities()
	for _, m := range g.members {
		if m != master {
			if err := m.engine.Discard(errors.New("its rows differ")); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, m := range g.members {
		if m != master {
			<-m.fatal
			m.kill()
			m.start()
		}
	}
	g.add("b")
	g.wantRebuilt(was, func(m *member) bool { return m != master })
	g.wantEverywhere(append(want, "b"))
}

// TestDamage_ofTheRowsOfTwoMembers: the third one is whole, but may lack the latest entries. Only the two
// have those, in their logs.
func TestDamage_ofTheRowsOfTwoMembers(t *testing.T) {
	t.Parallel()
	for name, behind := range map[string]bool{"the third one has all": false, "the third one is behind": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newGroup(t, 3)
			want := rows("a", 50)
			g.addMany(want)
			g.wantEverywhere(want)
			was := g.identities()
			whole := g.replica()
			if behind {
				whole.kill()
				more := rows("b", 50)
				g.addMany(more)
				want = append(want, more...)
				g.wantEverywhere(want)
			}
			for _, m := range g.members {
				m.kill()
			}
			for _, m := range g.members {
				if m != whole {
					spoil(t, m.dir, "MANIFEST")
				}
				m.start()
			}
			g.wantRebuilt(was, func(m *member) bool { return m != whole })
			if whole.engine.Identity() != was[slices.Index(g.members, whole)] {
				t.Error("the member that was whole gave up its data")
			}
			g.add("c")
			g.wantEverywhere(append(want, "c"))
		})
	}
}

// TestDamage_ofTheRowsOfAllMembers: nobody has better rows, so one goes on with what can be read. None gives
// up its data, since each may have rows that the others cannot read.
func TestDamage_ofTheRowsOfAllMembers(t *testing.T) {
	t.Parallel()
	// No single term may last this long, even though a leader that is cut off takes a while to step down.
	const passOnFor = 2 * time.Second
	for name, interrupted := range map[string]bool{"the leader stays": false, "no leader stays for long": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newGroupOf(t, 3, func(m *member) {
				m.options = func(o raftengine.Options) raftengine.Options {
					o.HeartbeatTimeout, o.ElectionTimeout = 200*time.Millisecond, 200*time.Millisecond
					return o.WithPassOnFor(passOnFor)
				}
			})
			want := rows("a", 50)
			g.addMany(want)
			g.wantEverywhere(want)
			was := g.identities()
			for _, m := range g.members {
				if err := m.engine.Discard(errors.New("a table cannot be read")); err != nil {
					t.Fatal(err)
				}
			}
			for _, m := range g.members {
				<-m.fatal
				m.kill()
			}
			for _, m := range g.members {
				m.cut.Store(interrupted) // no term begins before all have started
				m.start()
			}
			if interrupted {
				g.endEachTermAfter(500 * time.Millisecond)
			}
			var master *member
			await.True(t, "there is a master", func() bool {
				for _, m := range g.members {
					m.revive()
					if m.engine.Status().State == engine.Master {
						master = m
					}
				}
				return master != nil
			})
			if got := master.names(); !slices.Equal(got, want) {
				t.Errorf("the master has %d rows, not %d", len(got), len(want))
			}
			if got := g.identities(); !slices.Equal(got, was) {
				t.Errorf("the members are %q, not %q", got, was)
			}
		})
	}
}

// TestDamage_ofAllMembersIsNoReasonToBeginAnew: the damaged data may be the last copy, so it stays where
// it is.
func TestDamage_ofAllMembersIsNoReasonToBeginAnew(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	for _, name := range rows("a", 50) {
		g.add(name)
	}
	var all []engine.Member
	for _, m := range g.members {
		all = append(all, engine.Member{ID: m.id, Address: m.address, Voter: true})
		m.kill()
	}
	before := make(map[*member][]string)
	for _, m := range g.members {
		spoil(t, m.dir, "log/")
		before[m] = files(t, m.dir)
		m.start()
	}
	for _, m := range g.members {
		if s := m.engine.Status(); s.State != engine.Damaged || !strings.Contains(s.Warning, "switchyard recover "+m.dir) {
			t.Errorf("the status of %s is %v, %q", m.id, s.State, s.Warning)
		}
		if now := files(t, m.dir); !slices.Equal(now, before[m]) {
			t.Errorf("the directory of %s has %q, and had %q", m.id, now, before[m])
		}
	}
	for _, members := range [][]engine.Member{all, all[:1]} {
		if err := g.members[0].engine.Bootstrap(testContext(t), members); !errors.Is(err, shard.NonEmpty) {
			t.Errorf("a new group of %d was made although there is damaged data: %v", len(members), err)
		}
	}
	stranger := idleMember(t, "z")
	stranger.start()
	new := []engine.Member{{ID: stranger.id, Address: stranger.address, Voter: true}, all[0]}
	if err := stranger.engine.Bootstrap(testContext(t), new); !errors.Is(err, shard.NonEmpty) {
		t.Errorf("a new group was made with a member that has damaged data: %v", err)
	}
}

func TestCanSpare_doesNotRestOnAnswersFromBeforeARestart(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	var master *member
	var asker string
	await.True(t, "a member can be spared", func() bool {
		master, asker = g.master(), g.replica().engine.Identity()
		return master.engine.CanSpare(asker, 1)
	})
	if master.engine.CanSpare(asker, 2) {
		t.Error("the first question of a new process was answered without asking the third member")
	}
}
