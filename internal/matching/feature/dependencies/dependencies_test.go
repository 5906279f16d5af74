package dependencies_test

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
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func newDependencyRig(t *testing.T) matchingtest.DependencyRig {
	r := matchingtest.DependencyRig{MailRig: matchingtest.NewMailRig(t)}
	r.Set("p", &v1.QueueConfig{Partitions: 2})
	r.Set("q", &v1.QueueConfig{Partitions: 2, Ordered: true})
	return r
}

// run completes the next task of a queue, which must be s.
func run(r matchingtest.DependencyRig, queue string, s *v1.TaskSpec) {
	r.Helper()
	l := r.Next(queue)
	require.Equal(r, s.GetId(), l.GetId())
	r.Complete(queue, l)
}

func cancel(r matchingtest.DependencyRig, queue string, s *v1.TaskSpec) {
	_, err := r.CancelTask(r.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: queue, Id: s.GetId()})
	require.NoError(r, err)
}

func deleteQueue(r matchingtest.DependencyRig, queue string) {
	_, err := r.DeleteQueue(r.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: queue, Force: true})
	require.NoError(r, err)
}

func awaitDead(r matchingtest.DependencyRig, s *v1.TaskSpec) string {
	r.Helper()
	await.True(r, "the task is dead", func() bool { return r.Get("q", s.GetId()).GetState() == v1.TaskState_TASK_STATE_DEAD })
	return r.Get("q", s.GetId()).GetLastError()
}

func awaitNoRows(r matchingtest.DependencyRig, spaces ...storage.Space) {
	r.Helper()
	for _, space := range spaces {
		for i, queue := range []string{"p", "p", "q", "q"} {
			await.True(r, "the rows are gone", func() bool {
				found, err := views.Stored(r.Ctx, r.Queues, routing.Root("default", queue).Sibling(int32(i%2)), func(v *storage.View, uid uint64) (found bool, err error) {
					err = v.Scan(space, rows.UIDEnd(uid-1), rows.UIDEnd(uid), false, func(_, _ []byte) bool { found = true; return false })
					return found, err
				})
				return err == nil && !found
			})
		}
	}
}

func awaitNoDependencies(r matchingtest.DependencyRig) {
	awaitNoRows(r, rows.SpaceWaits, rows.SpaceWatches, rows.SpaceOutcomes)
}

func TestAfter_namesOnlyTasksThatExistOrComeEarlier(t *testing.T) {
	r := newDependencyRig(t)
	a := matchingtest.Spec("")
	b := matchingtest.SpecAfter("", a)
	c := matchingtest.SpecAfter("", a, b)
	behind := matchingtest.Spec("")
	c.Key, behind.Key = "k", "k"
	r.Expect(reason.TaskNotFound, "q", b, matchingtest.SpecAfter("no-such-queue", a))
	results := r.Add("q", matchingtest.SpecAfter("", a), a, b, c, behind)
	require.Equal(t, reason.TaskNotFound, results[0].GetError().GetReason())
	require.EqualValues(t, 2, r.Get("q", c.GetId()).GetWaitingFor())
	require.Empty(t, r.Repair("q", false).GetFindings())
	r.Restart()
	for _, s := range []*v1.TaskSpec{a, b, c, behind} {
		run(r, "q", s)
	}
	late := matchingtest.SpecAfter("q", a, c)
	r.Expect("", "p", late)
	run(r, "p", late)
	awaitNoDependencies(r)
	deleteQueue(r, "q")
	require.True(t, r.Add("p", late)[0].GetAlreadyAdded(), "a repetition needs no parents")
}

func TestAfter_everyFailureOfAParentReachesItsDependents(t *testing.T) {
	for name, test := range map[string]struct {
		fail func(matchingtest.DependencyRig, *v1.TaskSpec)
		want string
	}{
		"dead":      {func(r matchingtest.DependencyRig, _ *v1.TaskSpec) { r.KillNext("p") }, "is dead"},
		"cancelled": {func(r matchingtest.DependencyRig, s *v1.TaskSpec) { cancel(r, "p", s) }, "was cancelled"},
		"deleted":   {func(r matchingtest.DependencyRig, _ *v1.TaskSpec) { deleteQueue(r, "p") }, "was deleted"},
		"dead letter": {func(r matchingtest.DependencyRig, _ *v1.TaskSpec) {
			r.Set("dlq", &v1.QueueConfig{})
			r.Set("p", &v1.QueueConfig{Partitions: 2, DeadLetterQueue: "dlq"})
			r.KillNext("p")
		}, "is dead"},
		"purged": {func(r matchingtest.DependencyRig, _ *v1.TaskSpec) {
			_, err := r.PurgeQueue(r.Ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "p"})
			require.NoError(r, err)
		}, "was cancelled"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newDependencyRig(t)
			final := matchingtest.FinalSpec(1)
			parent := matchingtest.MemberOf(final, matchingtest.Spec(""))
			r.Expect("", "q", final)
			r.Expect("", "p", parent)
			check := func(then func(matchingtest.DependencyRig, *v1.TaskSpec), want string) {
				child, tolerant := matchingtest.SpecAfter("p", parent), matchingtest.SpecAfter("p", parent)
				grandchild := matchingtest.SpecAfter("", child)
				tolerant.IgnoreFailedDependencies = true
				r.Expect("", "q", child, grandchild, tolerant)
				then(r, parent)
				require.Contains(t, awaitDead(r, child), want)
				require.Contains(t, awaitDead(r, grandchild), child.GetId())
				run(r, "q", tolerant)
			}
			check(test.fail, test.want)
			awaitDead(r, final)
			if name != "deleted" {
				check(func(matchingtest.DependencyRig, *v1.TaskSpec) {}, parent.GetId()) // It has failed already.
			}
		})
	}
}

func TestAfter_deadTasksStayOutOfTheDeadLetterQueueWhileTheyAreLinked(t *testing.T) {
	r := newDependencyRig(t)
	r.Set("dlq", &v1.QueueConfig{})
	r.Set("p", &v1.QueueConfig{Partitions: 1, DeadLetterQueue: "dlq"})
	r.Set("q", &v1.QueueConfig{Partitions: 2, Ordered: true, DeadLetterQueue: "dlq"})
	fail := func() (parent, child *v1.TaskSpec) {
		parent, plain := matchingtest.Spec(""), matchingtest.Spec("")
		child = matchingtest.SpecAfter("p", parent)
		r.Expect("", "p", parent, plain)
		r.Expect("", "q", child)
		r.KillNext("p")
		awaitDead(r, child)
		r.KillNext("p")
		run(r, "dlq", plain)
		return parent, child
	}

	parent, child := fail()
	for _, queue := range []string{"q", "p"} {
		resp, err := r.RedriveDeadTasks(r.Ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: queue, All: true})
		require.NoError(t, err)
		require.EqualValues(t, 1, resp.GetRedriven())
	}
	require.EqualValues(t, 1, r.Get("q", child.GetId()).GetWaitingFor())
	run(r, "p", parent)
	run(r, "q", child)

	parent, child = fail()
	cancel(r, "q", child)
	run(r, "dlq", parent)

	parent, child = fail()
	cancel(r, "p", parent)
	run(r, "dlq", child)

	// An add that is cut short after its first step leaves a watch without a dependent.
	watchForNobody := func() {
		id, err := apierr.ParseUUID(parent.GetId())
		require.NoError(t, err)
		replies, err := r.ApplyNotes(r.Ctx, "default", []dependrules.Note{
			{Verb: dependrules.Watch, To: rows.Address{Queue: "p", ID: id}, From: rows.Address{Queue: "q", ID: routing.TaskID{1}}, Token: 1},
		})
		require.NoError(t, err)
		require.Equal(t, dependrules.Accepted, replies[0].Verdict)
	}
	parent = matchingtest.Spec("")
	r.Expect("", "p", parent)
	watchForNobody()
	r.KillNext("p")
	run(r, "dlq", parent)

	// If the parent is dead by then, no report of its death is left to find that out.
	parent, child = fail()
	watchForNobody()
	late := matchingtest.SpecAfter("p", parent)
	r.Expect("", "q", late)
	cancel(r, "q", child)
	require.Equal(t, v1.TaskState_TASK_STATE_DEAD, r.Get("p", parent.GetId()).GetState())
	cancel(r, "q", late)
	run(r, "dlq", parent)
}

func TestAfter_aParentThatExpiresNeedsNoPollToTell(t *testing.T) {
	r := newDependencyRig(t)
	parent := matchingtest.FinalSpec(-1)
	parent.TimeToLive = durationpb.New(50 * time.Millisecond)
	child := matchingtest.SpecAfter("", parent)
	r.Expect("", "q", parent, child)
	require.Contains(t, awaitDead(r, child), "has expired")
}

func TestAfter_aParentMayEndBeforeItsDependentIsStored(t *testing.T) {
	r := newDependencyRig(t)
	parent := matchingtest.Spec("")
	r.Expect("", "p", parent)
	deliveries := make(chan struct{}, 2)
	r.Cut(func(req *v1.DeliverMessagesRequest) bool {
		if len(req.GetMessages()) > 0 && len(deliveries) < cap(deliveries) {
			deliveries <- struct{}{}
		}
		return false
	})
	r.Linked.Store(new(func() {
		run(r, "p", parent)
		await.True(t, "the note is sent again", func() bool { return len(deliveries) == cap(deliveries) })
	}))
	child := matchingtest.SpecAfter("p", parent)
	r.Expect("", "q", child)
	run(r, "q", child)
}

func TestAfter_aParentThatDiesBetweenTwoTriesOfAWatchIsNotKept(t *testing.T) {
	r := newDependencyRig(t)
	r.Set("dlq", &v1.QueueConfig{})
	r.Set("p", &v1.QueueConfig{Partitions: 1, DeadLetterQueue: "dlq"})
	parent := matchingtest.Spec("")
	r.Expect("", "p", parent)
	r.Relink.Store(true)
	r.Linked.Store(new(func() { r.KillNext("p") }))
	child := matchingtest.SpecAfter("p", parent)
	child.IgnoreFailedDependencies = true
	r.Expect("", "q", child)
	run(r, "dlq", parent)
	run(r, "q", child)
}

func TestAfter_aWatchThatAnEarlierReleaseLeftDoesNotKeepADeadTask(t *testing.T) {
	r := newDependencyRig(t)
	r.Set("dlq", &v1.QueueConfig{})
	r.Set("p", &v1.QueueConfig{Partitions: 1})
	left, awaited := matchingtest.Spec(""), matchingtest.Spec("")
	child := matchingtest.SpecAfter("p", awaited)
	r.Expect("", "p", awaited, left)
	r.Expect("", "q", child)
	r.KillNext("p")
	r.KillNext("p")
	awaitDead(r, child)
	id, err := apierr.ParseUUID(left.GetId())
	require.NoError(t, err)
	require.NoError(t, r.With(r.Ctx, routing.Root("default", "p"), func(p background.Partition) error {
		return r.Plan(r.Ctx, p, func(s dependrules.Site) (dependrules.Plan, error) {
			plan, _, err := dependrules.Receive(s, []dependrules.Note{{Verb: dependrules.Watch, To: rows.Address{Queue: "p", ID: id}, From: rows.Address{Queue: "q", ID: routing.TaskID{1}}}})
			plan[0].Notes = nil // so that nothing finds out
			return plan, err
		})
	}))
	r.Set("p", &v1.QueueConfig{Partitions: 1, DeadLetterQueue: "dlq"})
	run(r, "dlq", left)
	require.Equal(t, v1.TaskState_TASK_STATE_DEAD, r.Get("p", awaited.GetId()).GetState())
}

func TestAfter_aCompletionOutlivesTheDeletionOfItsQueue(t *testing.T) {
	r := newDependencyRig(t)
	parent := matchingtest.Spec("")
	child := matchingtest.SpecAfter("p", parent)
	r.Expect("", "p", parent)
	r.Expect("", "q", child)
	r.Cut(func(*v1.DeliverMessagesRequest) bool { return true })
	run(r, "p", parent)
	deleteQueue(r, "p")
	run(r, "q", child)
}

func TestAfter_dependentsThatGoOrNeverCameLeaveNoRows(t *testing.T) {
	r := newDependencyRig(t)
	parent, final := matchingtest.Spec(""), matchingtest.FinalSpec(-1)
	first, merged := matchingtest.SpecAfter("p", parent), matchingtest.SpecAfter("p", parent)
	first.Unique, merged.Unique = &v1.Unique{Value: "v"}, &v1.Unique{Value: "v"}
	r.Expect("", "q", final)
	r.Expect("", "p", matchingtest.MemberOf(final, parent))
	r.Expect(reason.TaskNotFound, "q", matchingtest.SpecAfter("p", parent, matchingtest.Spec("unknown")))
	both := matchingtest.SpecAfter("", first, merged)
	r.Expect("", "q", first, merged, both)
	require.EqualValues(t, 1, r.Get("q", both.GetId()).GetWaitingFor())
	for _, s := range []*v1.TaskSpec{both, first, final} {
		cancel(r, "q", s)
	}
	awaitNoDependencies(r)
	r.Expect("", "q", matchingtest.SpecAfter("p", parent))
	deleteQueue(r, "q")
	awaitNoDependencies(r)
}

func TestAfter_isLimitedPerPartition(t *testing.T) {
	r := matchingtest.DependencyRig{MailRig: &matchingtest.MailRig{Fixture: matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.Limits.Watches = 1 })}}
	final := matchingtest.FinalSpec(1)
	r.Expect("", "q", final, matchingtest.SpecAfter("", final))
	r.Expect(reason.TooManyDependents, "q", matchingtest.SpecAfter("", final), matchingtest.MemberOf(final, matchingtest.Spec("")))
	awaitNoRows(r, rows.SpaceOutbox)
	r.Expect("", "p", matchingtest.MemberOf(final, matchingtest.Spec("takes the place that the refused member has left")))
}

func TestBatch_countsEachMemberOnce(t *testing.T) {
	r := newDependencyRig(t)
	closeAt := func(s *v1.TaskSpec, size int64) string {
		_, err := r.CloseBatch(r.Ctx, &v1.CloseBatchRequest{Namespace: "default", Queue: "q", Id: s.GetId(), Size: size})
		return reason.Of(err)
	}
	final := matchingtest.FinalSpec(-1)
	a, b := matchingtest.MemberOf(final, matchingtest.Spec("")), matchingtest.MemberOf(final, matchingtest.Spec(""))
	r.Expect(reason.TaskNotFound, "p", a)
	r.Expect("", "q", final)
	r.Expect("", "p", a, a)
	run(r, "p", a)
	require.EqualValues(t, -1, r.Get("q", final.GetId()).GetWaitingFor())
	require.Equal(t, []string{reason.BatchClosed, "", "", reason.BatchClosed}, []string{closeAt(final, 0), closeAt(final, 2), closeAt(final, 2), closeAt(final, 3)})
	r.Expect("", "p", a, b)
	r.Expect(reason.BatchClosed, "p", matchingtest.MemberOf(final, matchingtest.Spec("")))
	awaitNoRows(r, rows.SpaceOutcomes, rows.SpaceOutbox)
	require.EqualValues(t, 1, r.Get("q", final.GetId()).GetWaitingFor())
	run(r, "p", b)
	run(r, "q", final)
	require.Empty(t, closeAt(final, 2))
	r.Expect("", "p", b)

	empty := matchingtest.FinalSpec(-1)
	r.Expect("", "q", empty)
	require.Empty(t, closeAt(empty, 0))
	run(r, "q", empty)
	awaitNoDependencies(r)
}

func TestBatch_sizeCanBeLoweredToItsMembers(t *testing.T) {
	r := newDependencyRig(t)
	final := matchingtest.FinalSpec(5000)
	member := matchingtest.MemberOf(final, matchingtest.Spec(""))
	r.Expect("", "q", final)
	r.Expect("", "p", member)
	run(r, "p", member)
	require.EqualValues(t, 1, r.Get("q", final.GetId()).GetBatchMembers())
	req := &v1.CloseBatchRequest{Namespace: "default", Queue: "q", Id: final.GetId()}
	_, err := r.CloseBatch(r.Ctx, req)
	require.ErrorContains(t, err, "at least 1,")
	req.Size = 1
	_, err = r.CloseBatch(r.Ctx, req)
	require.NoError(t, err)
	run(r, "q", final)
}

func TestBatch_refusesMembersThatCouldNeverRun(t *testing.T) {
	r := newDependencyRig(t)
	first, second := matchingtest.FinalSpec(-1), matchingtest.FinalSpec(-1)
	inner, follower := matchingtest.MemberOf(second, matchingtest.FinalSpec(-1)), matchingtest.SpecAfter("", first)
	inGroup := matchingtest.MemberOf(first, matchingtest.Spec(""))
	first.Key, inGroup.Key = "k", "k"
	r.Expect("", "q", first, second, inner, follower, matchingtest.MemberOf(second, matchingtest.SpecAfter("", follower, inner)), matchingtest.MemberOf(inner, matchingtest.SpecAfter("", first)))
	r.Expect(reason.InvalidDependency, "q", inGroup, matchingtest.MemberOf(follower, matchingtest.Spec("no batch")),
		matchingtest.MemberOf(first, matchingtest.SpecAfter("", follower)), matchingtest.MemberOf(first, matchingtest.SpecAfter("", second)), matchingtest.MemberOf(inner, matchingtest.SpecAfter("", second)))
	r.Expect("", "p", inGroup)
}
