package matching

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

// groupRig has the ordered queue q for the versions of one unique value, and the queue p for their dependents.
type groupRig struct {
	dependencyRig
	peers      *distantPeers
	old, newer *v1.TaskSpec
	attempt    *v1.LeasedTask // of old
}

// withRunningVersion runs a test in virtual time. The old version is running, and the newer one has not been added.
func withRunningVersion(t *testing.T, test func(groupRig)) {
	inBubble(t, func(t *testing.T) {
		r := groupRig{peers: &distantPeers{}}
		f := timelessFixture(t, Options{Router: newStore(t, ""), Peers: r.peers})
		r.peers.Engine = f.Engine
		r.mailRig = &mailRig{fixture: f}
		f.createWith("q", &v1.QueueConfig{Partitions: 1, Ordered: true})
		f.makeQueue("p", 1)
		r.old = inGroup(uniqueSpec("old", v1.Unique_MODE_RUN_AGAIN))
		r.newer = inGroup(uniqueSpec("new", v1.Unique_MODE_RUN_AGAIN))
		f.add("q", r.old)
		r.attempt = f.only("old")
		test(r)
		require.Empty(t, f.repair("q", false).GetFindings())
	})
}

func inGroup(s *v1.TaskSpec) *v1.TaskSpec {
	s.Key = "group"
	return s
}

func (f *fixture) retryAtOnce(l *v1.LeasedTask) {
	f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), RetryDelay: durationpb.New(0)})
}

// leaveWatches stores what n adds of a dependent to a queue leave at their parent in q if their node is killed.
func (f *fixture) leaveWatches(n uint64, parent *v1.TaskSpec, queue string, dependent *v1.TaskSpec) {
	address := func(queue string, s *v1.TaskSpec) rows.Address {
		id, err := apierr.ParseUUID(s.GetId())
		require.NoError(f, err)
		return rows.Address{Queue: queue, ID: id}
	}
	var notes []dependrules.Note
	for i := range n {
		notes = append(notes, dependrules.Note{Verb: dependrules.Watch, To: address("q", parent), From: address(queue, dependent), Token: i + 1})
	}
	replies, err := f.ApplyNotes(f.ctx, "default", notes)
	require.NoError(f, err)
	require.Equal(f, dependrules.Accepted, replies[0].Verdict)
}

// requireRunsAfter checks that a dependent in p waits for exactly this attempt in q.
func (r groupRig) requireRunsAfter(dependent *v1.TaskSpec, parent *v1.LeasedTask) {
	r.Helper()
	require.Empty(r, r.poll("p", 1, 30*time.Second, time.Hour))
	r.complete("q", parent)
	got := r.poll("p", 1, 30*time.Second, time.Hour)
	require.Len(r, got, 1)
	require.Equal(r, dependent.GetId(), got[0].GetId())
}

func TestUnique_aDependentThatWasNotStoredDoesNotLetOldContentRun(t *testing.T) {
	for name, addDependent := range map[string]func(groupRig){
		"refused": func(r groupRig) {
			r.expect(reason.TaskNotFound, "p", specAfter("q", r.old, spec("unknown")))
		},
		"merged": func(r groupRig) {
			r.add("p", uniqueSpec("first", v1.Unique_MODE_KEEP_FIRST))
			duplicate := uniqueSpec("duplicate", v1.Unique_MODE_KEEP_FIRST)
			duplicate.After = specAfter("q", r.old).After
			require.True(r, r.add("p", duplicate)[0].GetMerged())
		},
		"killed":                        func(r groupRig) { r.leaveWatches(100, r.old, "p", spec("")) },
		"killed, and its queue is gone": func(r groupRig) { r.leaveWatches(1, r.old, "gone", spec("")) },
		"killed, and another task has its ID": func(r groupRig) {
			other := finalSpec(1)
			r.leaveWatches(1, r.old, "p", other)
			r.add("p", other)
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, running := range []bool{true, false} {
				withRunningVersion(t, func(r groupRig) {
					r.peers.delayAll(time.Second)
					addDependent(r)
					if running {
						r.add("q", r.newer)
						r.retryAtOnce(r.attempt)
					} else {
						r.retryAtOnce(r.attempt)
						r.add("q", r.newer)
					}
					r.only("new")
					require.Equal(r, r.newer.GetId(), r.get("q", r.old.GetId()).GetSupersededBy())
				})
			}
		})
	}
}

func TestUnique_aStaleWatchDoesNotLetOldContentRunWhileTheNewWaitsForParents(t *testing.T) {
	inEachMode(t, func(f *fixture, version func(string) *v1.TaskSpec) {
		old := version("old")
		parent := finalSpec(1)
		f.add("q", old, parent)
		f.leaveWatches(1, old, "q", spec(""))
		f.add("q", after(version("new"), parent))
		f.requireNothingStarts()
		require.Equal(f, v1.TaskState_TASK_STATE_SUPERSEDED, f.state(old))
	})
}

func TestUnique_aDependentAmongStaleWatchesKeepsItsParent(t *testing.T) {
	withRunningVersion(t, func(r groupRig) {
		dependent := specAfter("q", r.old)
		r.leaveWatches(100, r.old, "p", dependent)
		r.expect("", "p", dependent)
		r.retryAtOnce(r.attempt)
		r.add("q", r.newer)
		r.requireRunsAfter(dependent, r.only("old"))
		r.only("new")
	})
}

func TestUnique_aDependentThatIsStillBeingAddedKeepsItsParent(t *testing.T) {
	withRunningVersion(t, func(r groupRig) {
		dependent := specAfter("q", r.old)
		// The watch is stored after 4 s, and the dependent after 8 s.
		r.peers.delayAll(4 * time.Second)
		go r.add("p", dependent)
		time.Sleep(5 * time.Second)
		r.peers.delayAll(0)
		r.retryAtOnce(r.attempt)
		r.add("q", r.newer)
		r.requireRunsAfter(dependent, r.only("old"))
	})
}

func TestUnique_aGroupWaitsWhileADependentCannotBeAsked_alsoUnderTheNextOwner(t *testing.T) {
	withRunningVersion(t, func(r groupRig) {
		dependent := specAfter("q", r.old)
		r.expect("", "p", dependent)
		r.peers.delayAll(time.Hour)
		r.retryAtOnce(r.attempt)
		r.add("q", inGroup(spec("between")), r.newer)
		r.requireNothingStarts()
		r.unloadAll("q", 1)
		r.peers.delayAll(0)
		r.requireRunsAfter(dependent, r.only("old"))
		r.complete("q", r.only("between"))
		r.only("new")
	})
}

// To clients, the old version has never run: the answer to its poll was lost.
func TestUnique_inAGroupADependentOfASupersededTaskWaitsForTheNewerOne(t *testing.T) {
	withRunningVersion(t, func(r groupRig) {
		r.add("q", r.newer)
		time.Sleep(time.Hour + time.Minute) // The lease expires.
		require.Equal(r, r.newer.GetId(), r.get("q", r.old.GetId()).GetSupersededBy())
		dependent := specAfter("q", r.old)
		r.expect("", "p", dependent)
		r.requireRunsAfter(dependent, r.only("new"))
	})
}

func TestUnique_inAGroupAReleasedTaskIsSupersededUnlessItHasDependents(t *testing.T) {
	release := func(r groupRig) {
		r.add("q", inGroup(spec("between")), r.newer)
		_, err := r.ReleaseTasks(r.ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{r.attempt.GetLeaseToken()}})
		require.NoError(r, err)
	}
	withRunningVersion(t, func(r groupRig) {
		release(r)
		r.complete("q", r.only("between"))
		r.only("new")
		require.Equal(r, r.newer.GetId(), r.get("q", r.old.GetId()).GetSupersededBy())
	})
	withRunningVersion(t, func(r groupRig) {
		dependent := specAfter("q", r.old)
		r.expect("", "p", dependent)
		release(r)
		r.requireRunsAfter(dependent, r.only("old"))
		r.only("between")
	})
}

func TestUnique_aDependentOfASupersededTaskRunsAfterItsPartitionIsGone(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *fixture) {
		old, newer := uniqueSpec("old", v1.Unique_MODE_RUN_AGAIN), uniqueSpec("new", v1.Unique_MODE_RUN_AGAIN)
		for old.Key == "" || keyhome.Home(old.Key, 4) == 0 {
			old.Key += "k"
		}
		newer.Key = old.Key
		f.add("q", old)
		f.retryAtOnce(f.only("old"))
		f.add("q", newer)
		f.complete("q", f.only("new"))
		f.setPartitionCount("q", 1)
		time.Sleep(5 * time.Minute)
		require.EqualValues(f, 1, queuerow.CountsOf(f.queueRow("q")).GetRead())

		f.add("q", after(spec("dependent"), old))
		f.only("dependent")
	})
}
