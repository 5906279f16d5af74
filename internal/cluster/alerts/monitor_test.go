package alerts

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

const (
	// A lasting fault is announced within toBegin, and its end within toEnd.
	toBegin = 140 * time.Second
	toEnd   = time.Minute
	long    = 20 * time.Minute
)

func TestMonitor_sendsAProblemOnceWhateverItsNumbersAre(t *testing.T) {
	for _, size := range []int{1, 3} {
		inWorld(t, size, func(w *world) {
			w.setFacts("n1", lowDisk(5<<30))
			w.expect(80 * time.Second)
			w.expect(30*time.Second, "firing disk_low n1")
			w.setFacts("n1", lowDisk(1<<30))
			w.expect(long)
			w.setFacts("n1", doctor.Node{Disk: &doctor.Disk{Full: true}})
			w.expect(toBegin, "firing disk_full n1")
			w.setFacts("n1", doctor.Node{})
			w.expect(toEnd, "resolved disk_low n1", "resolved disk_full n1")
			w.expect(long)
			require.Len(w.t, w.slack, 3)
		})
	}
}

func TestMonitor_isSilentAboutBriefFaultsAndRollingRestarts(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		for range 5 {
			w.setFacts("n2", lowDisk(1<<30))
			w.expect(time.Minute)
			w.setFacts("n2", doctor.Node{})
			w.expect(15 * time.Second)
		}
		// The store lacks a member all the time, but not the same one.
		w.change(func() {
			w.store = []*v1.StoreAlert{{Level: "orange", Code: shard.LowRedundancy.String(), ReplicaSet: "s1"}}
		})
		for range 4 {
			for _, name := range w.names {
				w.stop(name)
				w.expect(30 * time.Second)
				w.start(name)
				w.expect(time.Second)
			}
		}
		w.change(func() { w.store = nil })
		w.expect(long)
	})
}

func TestMonitor_announcesTheFaultsOfTheSenderItself(t *testing.T) {
	for name, c := range map[string]struct {
		begin, end func(w *world, sender string)
		problem    string
	}{
		"killed": {(*world).kill, (*world).start, "node_unreachable"},
		"deaf": {
			func(w *world, s string) { w.setCut(func(_, to string) bool { return to == s }) },
			func(w *world, _ string) { w.heal() }, "node_unreachable",
		},
		"mute": {
			func(w *world, s string) {
				w.setCut(func(from, _ string) bool { return from == s })
				w.setFacts(s, doctor.Node{NotReady: "no master"})
			},
			func(w *world, s string) {
				w.heal()
				w.setFacts(s, doctor.Node{})
			}, "node_not_ready",
		},
		"wrong clock": {
			func(w *world, s string) { w.setFacts(s, doctor.Node{ClockAheadSeconds: 7200}) },
			func(w *world, s string) { w.setFacts(s, doctor.Node{}) }, "clock_wrong",
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 3, func(w *world) {
				s := w.sender()
				c.begin(w, s)
				w.expect(toBegin, "firing "+c.problem+" "+s)
				w.expect(long)
				require.NotContains(w.t, w.senders, s)
				c.end(w, s)
				w.expect(toEnd, "resolved "+c.problem+" "+s)
				w.expect(long)
			})
		})
	}
}

func TestMonitor_announcesASenderThatKeepsRestarting(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		s := w.sender()
		var heard []string
		for range 10 {
			w.kill(s)
			w.start(s)
			heard = append(heard, w.listen(45*time.Second)...)
		}
		require.Equal(w.t, []string{"firing node_restarting " + s}, heard)
		w.expect(long, "resolved node_restarting "+s)
	})
}

func TestMonitor_aNodeThatHasJustRestartedLeavesTheSendingToOthersThatFail(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.change(func() { w.status = http.StatusBadGateway })
		w.setFacts("n2", lowDisk(1<<30))
		w.expect(long)
		s := w.sender()
		for range 3 {
			w.kill(s)
			w.start(s)
			w.expect(25 * time.Second)
			require.NotEqual(w.t, s, w.sender())
		}
	})
}

func TestMonitor_aNodeThatIsCutOffBlamesNobodyElse(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		s := w.sender()
		w.setCut(func(from, to string) bool { return to != "hooks" && (from == s || to == s) })
		w.setFacts(s, doctor.Node{NotReady: "no master"})
		w.expect(toBegin, "firing node_unreachable "+s, "firing node_isolated "+s)
		w.expect(long)
		w.heal()
		w.setFacts(s, doctor.Node{})
		w.expect(toEnd, "resolved node_unreachable "+s, "resolved node_isolated "+s)
		w.expect(long)
	})
}

func TestMonitor_theLastNodeStillAlertsButStopsTheHeartbeat(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.change(func() { w.beats = 0 })
		w.expect(10 * time.Minute)
		w.change(func() { require.InDelta(w.t, 20, w.beats, 1) })
		w.kill("n1")
		w.kill("n2")
		w.setFacts("n3", doctor.Node{NotReady: "no master"})
		w.expect(toBegin, "firing node_isolated n3")
		w.change(func() { w.beats = 0 })
		w.expect(long)
		w.change(func() { require.Zero(w.t, w.beats) })
	})
}

func TestMonitor_endsAProblemAfterItsSenderHasGone(t *testing.T) {
	for name, c := range map[string]struct {
		size  int
		leave func(*world)
	}{
		"a single node restarts": {1, func(w *world) {
			w.kill("n1")
			w.start("n1")
		}},
		"the sender loses its disk": {3, func(w *world) {
			s := w.sender()
			w.kill(s)
			require.NoError(w.t, os.Remove(filepath.Join(w.dir, s)))
			w.expect(40 * time.Second)
			w.start(s)
		}},
		"all restart at once": {3, func(w *world) {
			for _, name := range w.names {
				w.kill(name)
			}
			for _, name := range w.names {
				w.start(name)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, c.size, func(w *world) {
				w.setFacts("n1", lowDisk(1<<30))
				w.expect(toBegin, "firing disk_low n1")
				c.leave(w)
				w.expect(long)
				w.setFacts("n1", doctor.Node{})
				w.expect(toEnd, "resolved disk_low n1")
				w.expect(long)
			})
		})
	}
}

func TestMonitor_whatCannotBeJudgedHasNotEnded(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.setFacts("n3", lowDisk(1<<30))
		w.change(func() { w.queues = unserved(0, 1) })
		w.expect(toBegin, "firing disk_low n3", "firing queue_no_workers q0")
		w.kill("n3")
		w.change(func() { w.queues = nil })
		w.expect(long, "firing node_unreachable n3")
		w.change(func() {
			w.queues = unserved(1, 1)
			w.store = []*v1.StoreAlert{{Level: "red", Code: shard.MissingMaster.String(), ReplicaSet: "s1"}}
		})
		w.expect(long, "firing no_master s1")
		w.change(func() {
			w.queues = &lag.QueueProblems{Partial: []lag.Problem{lag.ProblemNoWorkers}}
			w.store = nil
		})
		w.expect(long, "resolved no_master s1")
		w.change(func() { w.queues = &lag.QueueProblems{} })
		w.setFacts("n3", doctor.Node{})
		w.start("n3")
		w.expect(toEnd, "resolved disk_low n3", "resolved node_unreachable n3", "resolved queue_no_workers q0")
	})
}

func TestMonitor_aNodeThatNobodyCallsAnyMoreHasNotRecovered(t *testing.T) {
	lose := func(w *world) {
		w.setFacts("n3", lowDisk(1<<30))
		w.expect(toBegin, "firing disk_low n3")
		w.kill("n3")
		w.expect(long, "firing node_unreachable n3")
		w.change(func() { w.forgotten = "n3" })
	}
	t.Run("the store misses it until it is removed", func(t *testing.T) {
		inWorld(t, 3, func(w *world) {
			lose(w)
			w.change(func() {
				w.store = []*v1.StoreAlert{{Level: "yellow", Code: shard.UnreachableReplica.String(), ReplicaSet: "s2", Member: "n3"}}
			})
			w.expect(long)
			w.change(func() { w.store = nil })
			w.expect(toEnd, "node_gone disk_low n3", "node_gone node_unreachable n3")
		})
	})
	t.Run("without data it is missed for a day", func(t *testing.T) {
		inWorld(t, 3, func(w *world) {
			w.change(func() { w.dataless = "n3" })
			lose(w)
			w.expect(missUnlisted-2*long, "node_gone disk_low n3")
			w.expect(2*long, "node_gone node_unreachable n3")
		})
	})
	t.Run("without data it may return", func(t *testing.T) {
		inWorld(t, 3, func(w *world) {
			w.change(func() { w.dataless = "n3" })
			lose(w)
			w.expect(long, "node_gone disk_low n3")
			w.setFacts("n3", doctor.Node{})
			w.start("n3")
			w.change(func() { w.forgotten = "" })
			w.expect(toEnd, "resolved node_unreachable n3")
		})
	})
}

func TestMonitor_noticesACrashLoop(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		for range 15 {
			w.kill("n2")
			time.Sleep(2 * time.Second)
			w.start("n2")
			time.Sleep(15 * time.Second)
		}
		w.expect(0, "firing node_restarting n2")
		w.expect(4*time.Minute, "resolved node_restarting n2")
	})
}

func TestMonitor_takesAnOlderNodeForAlive(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.kill("n1")
		w.change(func() { w.older = "n1" })
		w.setFacts("n2", lowDisk(1<<30))
		w.expect(long, "firing disk_low n2")
	})
}

func TestMonitor_aThousandQueuesDoNotFloodAChannel(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.change(func() { w.queues = unserved(0, 1000) })
		require.Len(w.t, w.listen(toBegin), 1000)
		require.Len(w.t, w.slack, 1)
		require.Contains(w.t, w.slack[0], "and 995 more")
		require.Less(w.t, len(w.slack[0]), 1000)
		// Now they fail one after the other.
		for i := range 20 {
			w.change(func() { w.queues = unserved(0, 1001+i) })
			time.Sleep(10 * time.Second)
		}
		w.setFacts("n1", lowDisk(1<<30))
		require.Len(w.t, w.listen(toBegin), 21)
		require.Less(w.t, len(w.slack), 9)
		require.Contains(w.t, strings.Join(w.slack, ""), "disk_low", "a problem of the cluster does not wait")
	})
}

func TestMonitor_retriesUntilAReceiverHasHeardBeginningAndEnd(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.change(func() { w.status = http.StatusBadGateway })
		w.setFacts("n1", lowDisk(1<<30))
		w.expect(long)
		w.setFacts("n1", doctor.Node{})
		w.change(func() { w.beats = 0 })
		w.expect(long)
		w.change(func() {
			require.Zero(w.t, w.beats, "nobody can be alerted")
			require.Less(w.t, w.attempts, 400)
			w.status = http.StatusOK
		})
		require.Equal(w.t, []string{"firing disk_low n1", "resolved disk_low n1"}, w.listen(toEnd))
		w.expect(long)
	})
}

func TestMonitor_anotherNodeSendsIfOneCannotReachTheReceiver(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		s := w.sender()
		w.setCut(func(from, to string) bool { return from == s && to == "hooks" })
		w.setFacts("n2", lowDisk(1<<30))
		w.expect(toBegin+toEnd, "firing disk_low n2")
		w.expect(long)
	})
}

func TestMonitor_appliesNewSettings(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.change(func() { w.queues = unserved(9, 2) })
		w.expect(toBegin, "firing queue_no_workers q9", "firing queue_no_workers q10")
		s := testSettings()
		pattern, err := ParsePattern("queue_*:default/q1*")
		require.NoError(w.t, err)
		s.Ignore = []Pattern{pattern}
		w.nodes["n1"].Configure(s)
		w.expect(long, "ignored queue_no_workers q10")
		s.Receivers = append(s.Receivers, Receiver{"new", "https://hooks.test/new", JSON})
		w.nodes["n1"].Configure(s)
		w.expect(long, "firing queue_no_workers q9")
	})
}

func TestLedger_staysBoundedWhileAReceiverIsDown(t *testing.T) {
	m := New(Options{}, testSettings())
	l := m.ledger
	for round := range 12 {
		e := evaluate(survey{nodes: []surveyed{{report: &Report{Queues: unserved(round*2000, 2000)}}}})
		for range 3 {
			l.observe(e, m.settings, time.Now(), time.Minute)
			l.sweep([]string{"down"}, true, time.Minute)
		}
	}
	require.LessOrEqual(t, len(l.incidents), 2*maxIncidents)
	require.Positive(t, l.dropped)
	require.Empty(t, l.rising, "there is room for the newest")
}

// BenchmarkRound has the work of a sender and of another node that judges the queues, if 1,000 are in trouble. It reports the
// share of a core at the default of a round in 10 s.
func BenchmarkRound(b *testing.B) {
	w := &world{names: []string{"n1", "n2"}, nodes: map[string]*testNode{}, queues: unserved(0, 1000), status: http.StatusOK}
	w.cut = func(_, _ string) bool { return false }
	s := testSettings()
	for _, name := range w.names {
		n := &testNode{w: w, name: name}
		n.Monitor = New(Options{Node: n, Name: name, Logger: discard}, s)
		n.client.Transport = n
		w.nodes[name] = n
	}
	round := func() {
		for _, name := range w.names {
			w.nodes[name].round(b.Context(), s, s.round())
			w.nodes[name].requests.Wait()
		}
	}
	for range 12 {
		round()
	}
	require.Len(b, w.heard, 1000)
	for b.Loop() {
		round()
	}
	b.ReportMetric(100*b.Elapsed().Seconds()/float64(b.N)/s.round().Seconds(), "%core")
}
