package grouptest

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// stays fails if there is an election for some time.
func (s *virtualSet) stays(master string, d time.Duration) {
	s.t.Helper()
	term := s.term()
	time.Sleep(d)
	require.Equal(s.t, term, s.term(), "there was an election")
	require.Equal(s.t, master, s.master())
}

// setCallsTo changes the links from all other members to one.
func (s *virtualSet) setCallsTo(name string, state linkState) {
	for _, other := range s.names {
		s.net.set(other, name, state)
	}
}

// setLinksOf changes all links of a member.
func (s *virtualSet) setLinksOf(name string, state linkState) {
	s.setCallsTo(name, state)
	for _, other := range s.names {
		s.net.set(name, other, state)
	}
}

// loseConnectionsOf leaves the present connections of a member silent for good, as when its machine loses power.
func (n *virtualNet) loseConnectionsOf(name string) {
	n.loseConnections(func(l link) bool { return l.from == name || l.to == name })
}

func (n *virtualNet) loseConnections(of func(link) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		c.lost = c.lost || of(c.link)
	}
}

func TestMaster_thatNobodyCanCallHandsOver(t *testing.T) {
	for _, state := range []linkState{linkSilent, linkRefused, linkClosed} {
		t.Run(string(state), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				s := newVirtualSet(t, 3)
				s.setCallsTo("a", state)
				next := s.awaitMaster("b", "c")
				require.Regexp(t, `better connected; handing over mastership" on=a member=. no_calls_from="\[b c\]"`, s.logged())
				s.stays(next, 20*time.Second)

				s.setCallsTo("a", linkWorks)
				s.stays(next, 10*time.Second)
			})
		})
	}
}

func TestMaster_withOneBrokenLinkHandsOverToTheThirdMember(t *testing.T) {
	for name, broken := range map[string][]link{"in": {{"b", "a"}}, "out": {{"a", "b"}}, "both": {{"a", "b"}, {"b", "a"}}} {
		for _, state := range []linkState{linkSilent, linkRefused} {
			t.Run(name+"_"+string(state), func(t *testing.T) {
				inVirtualTime(t, func(t *testing.T) {
					s := newVirtualSet(t, 3)
					for _, l := range broken {
						s.net.set(l.from, l.to, state)
					}
					s.awaitMaster("c")
					s.stays("c", 20*time.Second)
					require.Equal(t, "c", s.members["b"].engine.Status().Master)
				})
			})
		}
	}
}

func TestMaster_handsOverToAMemberThatIsAlwaysSecondsBehind(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var slow atomic.Bool
		s := newVirtualSet(t, 5, func(s *virtualSet) {
			s.holdEntries = func(to string) {
				if to == "e" && slow.Load() {
					time.Sleep(1400 * time.Millisecond)
				}
			}
		})
		slow.Store(true)
		for _, l := range []link{{"a", "b"}, {"c", "d"}} {
			s.net.set(l.from, l.to, linkRefused)
			s.net.set(l.to, l.from, linkRefused)
		}
		for end := time.Now().Add(15 * time.Second); s.master() == "a" && time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			_ = s.add("a") // It waits during the hand-over.
		}
		s.awaitMaster("e")
		require.NotContains(t, s.logged(), "could not be handed over")
	})
}

// The master's lease rests on d and e, but e takes no entries, as with a stalled disk. So the add can never be committed.
func TestMaster_thatCannotCommitHandsOverWithoutWaitingForItsCommands(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var stalled atomic.Bool
		s := newVirtualSet(t, 5, func(s *virtualSet) {
			s.interceptStream = func(_ context.Context, _, to string) error {
				if to == "e" && stalled.Load() {
					return status.Error(codes.Unavailable, "the disk is stalled")
				}
				return nil
			}
		})
		stalled.Store(true)
		s.net.set("a", "e", linkRefused) // ends the stream
		s.net.set("a", "e", linkWorks)
		time.Sleep(detection)
		s.net.set("a", "b", linkRefused)
		s.net.set("a", "c", linkRefused)
		require.Error(t, s.add("a"))

		time.Sleep(4 * time.Second)
		require.Equal(t, "a", s.master(), "it first waits for the add")
		s.awaitMaster("d")
	})
}

func TestMaster_staysIfNoMemberIsBetter(t *testing.T) {
	for name, fault := range map[string]func(*virtualSet){
		"dead_replica": func(s *virtualSet) { s.kill("b") },
		"deaf_replica": func(s *virtualSet) { s.setCallsTo("b", linkSilent) },
		"link_between_replicas": func(s *virtualSet) {
			s.net.set("b", "c", linkSilent)
			s.net.set("c", "b", linkSilent)
		},
		"deaf_but_needed": func(s *virtualSet) {
			s.kill("b")
			s.setCallsTo("a", linkSilent)
		},
		"short_pauses": func(s *virtualSet) {
			for range 12 {
				s.setLinksOf("a", linkSilent)
				time.Sleep(700 * time.Millisecond)
				s.setLinksOf("a", linkWorks)
				time.Sleep(430 * time.Millisecond)
			}
		},
		"replica_returns_without_its_connections": func(s *virtualSet) {
			for away := time.Second; away < 4*time.Second; away += 370 * time.Millisecond {
				s.setLinksOf("b", linkSilent)
				time.Sleep(away)
				s.net.loseConnectionsOf("b")
				s.setLinksOf("b", linkWorks)
				time.Sleep(recovery)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				s := newVirtualSet(t, 3)
				term := s.term()
				fault(s)
				s.stays("a", 15*time.Second)
				require.Equal(t, term, s.term())
				require.NotContains(t, s.logged(), "handing over")
			})
		})
	}
}

// a has the whole log and asks first, since b, c and d are slow to. Only b cannot call it.
func TestElection_passesOverAMemberWithABrokenLink(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newVirtualSet(t, 5, func(s *virtualSet) {
			s.intercept = func(from, _ string, req, _ any, call func() error) error {
				if vote, ok := req.(*v1.RequestVoteRequest); ok && vote.GetPreVote() && from != "a" {
					time.Sleep(300 * time.Millisecond)
				}
				return call()
			}
		})
		s.net.set("b", "a", linkSilent)
		second := s.awaitMaster("c", "d", "e")
		s.stays(second, recovery)
		term := s.term()

		s.kill(second)
		s.awaitMaster("c", "d", "e")
		require.Equal(t, term+1, s.term())
	})
}

func TestHandOver_passesOverAMemberThatOthersCannotCall(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newVirtualSet(t, 5)
		for _, from := range []string{"b", "c", "d"} {
			s.net.set(from, "a", linkRefused)
		}
		s.awaitMaster("e")
		s.stays("e", recovery)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorIs(t, s.members["e"].engine.HandOver(ctx, "a"), shard.UnreachableReplica)
		require.NoError(t, s.members["e"].engine.HandOver(ctx, ""))
		require.NotEqual(t, "a", s.members["e"].engine.Status().Master)
	})
}

// ofOlderRelease makes members tell nothing about their links.
func ofOlderRelease(names map[string]bool) func(*virtualSet) {
	return func(s *virtualSet) {
		s.intercept = func(_, to string, _, reply any, call func() error) error {
			err := call()
			if r, ok := reply.(*v1.HeartbeatResponse); ok && names[to] {
				r.MissesMembers = false
			}
			if r, ok := reply.(*v1.IdentifyResponse); ok && names[to] {
				r.Reports = nil
			}
			return err
		}
	}
}

func TestMaster_holdsTheSilenceOfAnOlderReleaseAgainstNobody(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newVirtualSet(t, 3, ofOlderRelease(map[string]bool{"c": true}))
		s.setLinksOf("b", linkSilent)
		s.stays("a", 10*time.Second)
		s.setLinksOf("b", linkWorks)
		s.stays("a", 10*time.Second)

		s.net.set("b", "a", linkSilent)
		s.awaitMaster("c")
	})
}

func TestProbes_ofAHealthySetAreOneASecondFromEachReplica(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var probes atomic.Int64
		s := newVirtualSet(t, 3, func(s *virtualSet) {
			s.intercept = func(_, _ string, req, _ any, call func() error) error {
				if r, ok := req.(*v1.IdentifyRequest); ok && r.GetProbe() {
					probes.Add(1)
				}
				return call()
			}
		})
		// A survey must end with its cause.
		s.setLinksOf("b", linkSilent)
		time.Sleep(recovery)
		s.setLinksOf("b", linkWorks)
		time.Sleep(recovery)

		probes.Store(0)
		time.Sleep(10 * time.Second)
		require.InDelta(t, 20, probes.Load(), 2)
	})
}

func TestElection_leavesConnectionsBetweenReplicasThatHaveDiedSilently(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newVirtualSet(t, 3)
		// As masters, they connect to each other.
		for _, name := range []string{"b", "c", "a"} {
			require.NoError(t, s.members[s.master()].engine.HandOver(t.Context(), name))
			s.awaitMaster(name)
		}
		s.net.loseConnectionsOf("b")
		s.stays("a", 2*recovery)
		s.kill("a")
		s.awaitMaster("b", "c")
	})
}

func TestIdentify_leavesAConnectionThatHasDiedSilently(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newVirtualSet(t, 3)
		identify := func() error {
			_, _, err := s.members["b"].tr.Identify("c", "c")
			return err
		}
		require.NoError(t, identify())
		s.net.loseConnectionsOf("c")
		for began := time.Now(); identify() != nil; time.Sleep(100 * time.Millisecond) {
			require.Less(t, time.Since(began), recovery)
		}
	})
}

func TestMaster_handsOverToAMemberWithFewerBrokenLinksToOtherNodes(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var broken atomic.Pointer[map[string]int]
		broken.Store(&map[string]int{})
		s := newVirtualSet(t, 3, func(s *virtualSet) {
			s.brokenOutside = func(name string) int { return (*broken.Load())[name] }
		})
		// All have lost the same node.
		broken.Store(&map[string]int{"a": 1, "b": 1, "c": 1})
		s.stays("a", 2*recovery)

		broken.Store(&map[string]int{"a": 1, "b": 1})
		s.awaitMaster("c")
		broken.Store(&map[string]int{})
		s.stays("c", 2*recovery)
	})
}
