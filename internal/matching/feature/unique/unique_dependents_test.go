package unique_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

// groupRig has the ordered queue q for the versions of one unique value, and the queue p for their dependents.
type groupRig struct {
	matchingtest.DependencyRig
	peers      *matchingtest.DistantPeers
	old, newer *v1.TaskSpec
	attempt    *v1.LeasedTask // of old
}

// withRunningVersion runs a test in virtual time. The old version is running, and the newer one has not been added.
func withRunningVersion(t *testing.T, test func(groupRig)) {
	matchingtest.InBubble(t, func(t *testing.T) {
		r := groupRig{peers: &matchingtest.DistantPeers{}}
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Peers: r.peers})
		r.peers.Engine = f.Engine
		r.MailRig = &matchingtest.MailRig{Fixture: f}
		f.CreateWith("q", &v1.QueueConfig{Partitions: 1, Ordered: true})
		f.MakeQueue("p", 1)
		r.old = inGroup(matchingtest.UniqueSpec("old", v1.Unique_MODE_RUN_AGAIN))
		r.newer = inGroup(matchingtest.UniqueSpec("new", v1.Unique_MODE_RUN_AGAIN))
		f.Add("q", r.old)
		r.attempt = f.Only("old")
		test(r)
		require.Empty(t, f.Repair("q", false).GetFindings())
	})
}

func inGroup(s *v1.TaskSpec) *v1.TaskSpec {
	s.Key = "group"
	return s
}

func retryAtOnce(f *matchingtest.Fixture, l *v1.LeasedTask) {
	f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), RetryDelay: durationpb.New(0)})
}

// leaveWatches stores what n adds of a dependent to a queue leave at their parent in q if their node is killed.
func leaveWatches(f *matchingtest.Fixture, n uint64, parent *v1.TaskSpec, queue string, dependent *v1.TaskSpec) {
	address := func(queue string, s *v1.TaskSpec) rows.Address {
		id, err := apierr.ParseUUID(s.GetId())
		require.NoError(f, err)
		return rows.Address{Queue: queue, ID: id}
	}
	var notes []dependrules.Note
	for i := range n {
		notes = append(notes, dependrules.Note{Verb: dependrules.Watch, To: address("q", parent), From: address(queue, dependent), Token: i + 1})
	}
	replies, err := f.ApplyNotes(f.Ctx, "default", notes)
	require.NoError(f, err)
	require.Equal(f, dependrules.Accepted, replies[0].Verdict)
}

// requireRunsAfter checks that a dependent in p waits for exactly this attempt in q.
func (r groupRig) requireRunsAfter(dependent *v1.TaskSpec, parent *v1.LeasedTask) {
	r.Helper()
	require.Empty(r, r.Poll("p", 1, 30*time.Second, time.Hour))
	r.Complete("q", parent)
	got := r.Poll("p", 1, 30*time.Second, time.Hour)
	require.Len(r, got, 1)
	require.Equal(r, dependent.GetId(), got[0].GetId())
}

func TestUnique_aDependentThatWasNotStoredDoesNotLetOldContentRun(t *testing.T) {
	for name, addDependent := range map[string]func(groupRig){
		"refused": func(r groupRig) {
			r.Expect(reason.TaskNotFound, "p", matchingtest.SpecAfter("q", r.old, matchingtest.Spec("unknown")))
		},
		"merged": func(r groupRig) {
			r.Add("p", matchingtest.UniqueSpec("first", v1.Unique_MODE_KEEP_FIRST))
			duplicate := matchingtest.UniqueSpec("duplicate", v1.Unique_MODE_KEEP_FIRST)
			duplicate.After = matchingtest.SpecAfter("q", r.old).After
			require.True(r, r.Add("p", duplicate)[0].GetMerged())
		},
		"killed":                        func(r groupRig) { leaveWatches(r.Fixture, 100, r.old, "p", matchingtest.Spec("")) },
		"killed, and its queue is gone": func(r groupRig) { leaveWatches(r.Fixture, 1, r.old, "gone", matchingtest.Spec("")) },
		"killed, and another task has its ID": func(r groupRig) {
			other := matchingtest.FinalSpec(1)
			leaveWatches(r.Fixture, 1, r.old, "p", other)
			r.Add("p", other)
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, running := range []bool{true, false} {
				withRunningVersion(t, func(r groupRig) {
					r.peers.DelayAll(time.Second)
					addDependent(r)
					if running {
						r.Add("q", r.newer)
						retryAtOnce(r.Fixture, r.attempt)
					} else {
						retryAtOnce(r.Fixture, r.attempt)
						r.Add("q", r.newer)
					}
					r.Only("new")
					require.Equal(r, r.newer.GetId(), r.Get("q", r.old.GetId()).GetSupersededBy())
				})
			}
		})
	}
}

func TestUnique_aStaleWatchDoesNotLetOldContentRunWhileTheNewWaitsForParents(t *testing.T) {
	matchingtest.InEachMode(t, func(f *matchingtest.Fixture, version func(string) *v1.TaskSpec) {
		old := version("old")
		parent := matchingtest.FinalSpec(1)
		f.Add("q", old, parent)
		leaveWatches(f, 1, old, "q", matchingtest.Spec(""))
		f.Add("q", matchingtest.After(version("new"), parent))
		f.RequireNothingStarts()
		require.Equal(f, v1.TaskState_TASK_STATE_SUPERSEDED, f.State(old))
	})
}

func TestUnique_aDependentAmongStaleWatchesKeepsItsParent(t *testing.T) {
	withRunningVersion(t, func(r groupRig) {
		dependent := matchingtest.SpecAfter("q", r.old)
		leaveWatches(r.Fixture, 100, r.old, "p", dependent)
		r.Expect("", "p", dependent)
		retryAtOnce(r.Fixture, r.attempt)
		r.Add("q", r.newer)
		r.requireRunsAfter(dependent, r.Only("old"))
		r.Only("new")
	})
}

func TestUnique_aDependentThatIsStillBeingAddedKeepsItsParent(t *testing.T) {
	withRunningVersion(t, func(r groupRig) {
		dependent := matchingtest.SpecAfter("q", r.old)
		// The watch is stored after 4 s, and the dependent after 8 s.
		r.peers.DelayAll(4 * time.Second)
		go r.Add("p", dependent)
		time.Sleep(5 * time.Second)
		r.peers.DelayAll(0)
		retryAtOnce(r.Fixture, r.attempt)
		r.Add("q", r.newer)
		r.requireRunsAfter(dependent, r.Only("old"))
	})
}

func TestUnique_aGroupWaitsWhileADependentCannotBeAsked_alsoUnderTheNextOwner(t *testing.T) {
	withRunningVersion(t, func(r groupRig) {
		dependent := matchingtest.SpecAfter("q", r.old)
		r.Expect("", "p", dependent)
		r.peers.DelayAll(time.Hour)
		retryAtOnce(r.Fixture, r.attempt)
		r.Add("q", inGroup(matchingtest.Spec("between")), r.newer)
		r.RequireNothingStarts()
		r.UnloadAll("q", 1)
		r.peers.DelayAll(0)
		r.requireRunsAfter(dependent, r.Only("old"))
		r.Complete("q", r.Only("between"))
		r.Only("new")
	})
}

// To clients, the old version has never run: the answer to its poll was lost.
func TestUnique_inAGroupADependentOfASupersededTaskWaitsForTheNewerOne(t *testing.T) {
	withRunningVersion(t, func(r groupRig) {
		r.Add("q", r.newer)
		time.Sleep(time.Hour + time.Minute) // The lease expires.
		require.Equal(r, r.newer.GetId(), r.Get("q", r.old.GetId()).GetSupersededBy())
		dependent := matchingtest.SpecAfter("q", r.old)
		r.Expect("", "p", dependent)
		r.requireRunsAfter(dependent, r.Only("new"))
	})
}

func TestUnique_inAGroupAReleasedTaskIsSupersededUnlessItHasDependents(t *testing.T) {
	release := func(r groupRig) {
		r.Add("q", inGroup(matchingtest.Spec("between")), r.newer)
		_, err := r.ReleaseTasks(r.Ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{r.attempt.GetLeaseToken()}})
		require.NoError(r, err)
	}
	withRunningVersion(t, func(r groupRig) {
		release(r)
		r.Complete("q", r.Only("between"))
		r.Only("new")
		require.Equal(r, r.newer.GetId(), r.Get("q", r.old.GetId()).GetSupersededBy())
	})
	withRunningVersion(t, func(r groupRig) {
		dependent := matchingtest.SpecAfter("q", r.old)
		r.Expect("", "p", dependent)
		release(r)
		r.requireRunsAfter(dependent, r.Only("old"))
		r.Only("between")
	})
}

func TestUnique_aDependentOfASupersededTaskRunsAfterItsPartitionIsGone(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *matchingtest.Fixture) {
		old, newer := matchingtest.UniqueSpec("old", v1.Unique_MODE_RUN_AGAIN), matchingtest.UniqueSpec("new", v1.Unique_MODE_RUN_AGAIN)
		for old.Key == "" || keyhome.Home(old.Key, 4) == 0 {
			old.Key += "k"
		}
		newer.Key = old.Key
		f.Add("q", old)
		retryAtOnce(f, f.Only("old"))
		f.Add("q", newer)
		f.Complete("q", f.Only("new"))
		f.SetPartitionCount("q", 1)
		time.Sleep(5 * time.Minute)
		require.EqualValues(f, 1, queuerow.CountsOf(f.QueueRow("q")).GetRead())

		f.Add("q", matchingtest.After(matchingtest.Spec("dependent"), old))
		f.Only("dependent")
	})
}
