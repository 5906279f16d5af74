package matching

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// dependencyRig has the queues p and q. Parents are usually in p.
type dependencyRig struct{ *mailRig }

func newDependencyRig(t *testing.T) dependencyRig {
	r := dependencyRig{newMailRig(t)}
	r.set("p", &v1.QueueConfig{Partitions: 2})
	r.set("q", &v1.QueueConfig{Partitions: 2, Ordered: true})
	return r
}

func specAfter(queue string, parents ...*v1.TaskSpec) *v1.TaskSpec {
	s := spec("")
	for _, p := range parents {
		s.After = append(s.After, &v1.TaskRef{Queue: queue, Id: p.GetId()})
	}
	return s
}

func finalSpec(size int64) *v1.TaskSpec {
	s := spec("")
	s.BatchSize = size
	return s
}

// memberOf makes s a member of a batch in q.
func memberOf(final, s *v1.TaskSpec) *v1.TaskSpec {
	s.Batch = &v1.TaskRef{Queue: "q", Id: final.GetId()}
	return s
}

// expect adds tasks, and checks the reason with which each is refused.
func (r dependencyRig) expect(why, queue string, tasks ...*v1.TaskSpec) {
	r.Helper()
	for _, result := range r.add(queue, tasks...) {
		require.Equal(r, why, result.GetError().GetReason(), result.GetError().GetMessage())
	}
}

// run completes the next task of a queue, which must be s.
func (r dependencyRig) run(queue string, s *v1.TaskSpec) {
	r.Helper()
	l := r.next(queue)
	require.Equal(r, s.GetId(), l.GetId())
	r.complete(queue, l)
}

func (r dependencyRig) cancel(queue string, s *v1.TaskSpec) {
	_, err := r.CancelTask(r.ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: queue, Id: s.GetId()})
	require.NoError(r, err)
}

func (r dependencyRig) deleteQueue(queue string) {
	_, err := r.DeleteQueue(r.ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: queue, Force: true})
	require.NoError(r, err)
}

func (r dependencyRig) awaitDead(s *v1.TaskSpec) string {
	r.Helper()
	await.True(r, "the task is dead", func() bool { return r.get("q", s.GetId()).GetState() == v1.TaskState_TASK_STATE_DEAD })
	return r.get("q", s.GetId()).GetLastError()
}

func (r dependencyRig) awaitNoRows(spaces ...storage.Space) {
	r.Helper()
	for _, space := range spaces {
		for i, queue := range []string{"p", "p", "q", "q"} {
			await.True(r, "the rows are gone", func() bool {
				found, err := views.Stored(r.ctx, r.Queues, routing.Root("default", queue).Sibling(int32(i%2)), func(v *storage.View, uid uint64) (found bool, err error) {
					err = v.Scan(space, rows.UIDEnd(uid-1), rows.UIDEnd(uid), false, func(_, _ []byte) bool { found = true; return false })
					return found, err
				})
				return err == nil && !found
			})
		}
	}
}

func (r dependencyRig) awaitNoDependencies() {
	r.awaitNoRows(rows.SpaceWaits, rows.SpaceWatches, rows.SpaceOutcomes)
}

func TestAfter_namesOnlyTasksThatExistOrComeEarlier(t *testing.T) {
	r := newDependencyRig(t)
	a := spec("")
	b := specAfter("", a)
	c := specAfter("", a, b)
	behind := spec("")
	c.Key, behind.Key = "k", "k"
	r.expect(reason.TaskNotFound, "q", b, specAfter("no-such-queue", a))
	results := r.add("q", specAfter("", a), a, b, c, behind)
	require.Equal(t, reason.TaskNotFound, results[0].GetError().GetReason())
	require.EqualValues(t, 2, r.get("q", c.GetId()).GetWaitingFor())
	require.Empty(t, r.repair("q", false).GetFindings())
	r.restart()
	for _, s := range []*v1.TaskSpec{a, b, c, behind} {
		r.run("q", s)
	}
	late := specAfter("q", a, c)
	r.expect("", "p", late)
	r.run("p", late)
	r.awaitNoDependencies()
	r.deleteQueue("q")
	require.True(t, r.add("p", late)[0].GetAlreadyAdded(), "a repetition needs no parents")
}

func TestAfter_everyFailureOfAParentReachesItsDependents(t *testing.T) {
	for name, test := range map[string]struct {
		fail func(dependencyRig, *v1.TaskSpec)
		want string
	}{
		"dead":      {func(r dependencyRig, _ *v1.TaskSpec) { r.killNext("p") }, "is dead"},
		"cancelled": {func(r dependencyRig, s *v1.TaskSpec) { r.cancel("p", s) }, "was cancelled"},
		"deleted":   {func(r dependencyRig, _ *v1.TaskSpec) { r.deleteQueue("p") }, "was deleted"},
		"dead letter": {func(r dependencyRig, _ *v1.TaskSpec) {
			r.set("dlq", &v1.QueueConfig{})
			r.set("p", &v1.QueueConfig{Partitions: 2, DeadLetterQueue: "dlq"})
			r.killNext("p")
		}, "is dead"},
		"purged": {func(r dependencyRig, _ *v1.TaskSpec) {
			_, err := r.PurgeQueue(r.ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "p"})
			require.NoError(r, err)
		}, "was cancelled"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newDependencyRig(t)
			final := finalSpec(1)
			parent := memberOf(final, spec(""))
			r.expect("", "q", final)
			r.expect("", "p", parent)
			check := func(then func(dependencyRig, *v1.TaskSpec), want string) {
				child, tolerant := specAfter("p", parent), specAfter("p", parent)
				grandchild := specAfter("", child)
				tolerant.IgnoreFailedDependencies = true
				r.expect("", "q", child, grandchild, tolerant)
				then(r, parent)
				require.Contains(t, r.awaitDead(child), want)
				require.Contains(t, r.awaitDead(grandchild), child.GetId())
				r.run("q", tolerant)
			}
			check(test.fail, test.want)
			r.awaitDead(final)
			if name != "deleted" {
				check(func(dependencyRig, *v1.TaskSpec) {}, parent.GetId()) // It has failed already.
			}
		})
	}
}

func TestAfter_deadTasksStayOutOfTheDeadLetterQueueWhileTheyAreLinked(t *testing.T) {
	r := newDependencyRig(t)
	r.set("dlq", &v1.QueueConfig{})
	r.set("p", &v1.QueueConfig{Partitions: 1, DeadLetterQueue: "dlq"})
	r.set("q", &v1.QueueConfig{Partitions: 2, Ordered: true, DeadLetterQueue: "dlq"})
	fail := func() (parent, child *v1.TaskSpec) {
		parent, plain := spec(""), spec("")
		child = specAfter("p", parent)
		r.expect("", "p", parent, plain)
		r.expect("", "q", child)
		r.killNext("p")
		r.awaitDead(child)
		r.killNext("p")
		r.run("dlq", plain)
		return parent, child
	}

	parent, child := fail()
	for _, queue := range []string{"q", "p"} {
		resp, err := r.RedriveDeadTasks(r.ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: queue, All: true})
		require.NoError(t, err)
		require.EqualValues(t, 1, resp.GetRedriven())
	}
	require.EqualValues(t, 1, r.get("q", child.GetId()).GetWaitingFor())
	r.run("p", parent)
	r.run("q", child)

	parent, child = fail()
	r.cancel("q", child)
	r.run("dlq", parent)

	parent, child = fail()
	r.cancel("p", parent)
	r.run("dlq", child)

	// An add that is cut short after its first step leaves a watch without a dependent.
	watchForNobody := func() {
		id, err := apierr.ParseUUID(parent.GetId())
		require.NoError(t, err)
		replies, err := r.ApplyNotes(r.ctx, "default", []dependrules.Note{
			{Verb: dependrules.Watch, To: rows.Address{Queue: "p", ID: id}, From: rows.Address{Queue: "q", ID: routing.TaskID{1}}, Token: 1},
		})
		require.NoError(t, err)
		require.Equal(t, dependrules.Accepted, replies[0].Verdict)
	}
	parent = spec("")
	r.expect("", "p", parent)
	watchForNobody()
	r.killNext("p")
	r.run("dlq", parent)

	// If the parent is dead by then, no report of its death is left to find that out.
	parent, child = fail()
	watchForNobody()
	late := specAfter("p", parent)
	r.expect("", "q", late)
	r.cancel("q", child)
	require.Equal(t, v1.TaskState_TASK_STATE_DEAD, r.get("p", parent.GetId()).GetState())
	r.cancel("q", late)
	r.run("dlq", parent)
}

func TestAfter_aParentThatExpiresNeedsNoPollToTell(t *testing.T) {
	r := newDependencyRig(t)
	parent := finalSpec(-1)
	parent.TimeToLive = durationpb.New(50 * time.Millisecond)
	child := specAfter("", parent)
	r.expect("", "q", parent, child)
	require.Contains(t, r.awaitDead(child), "has expired")
}

func TestAfter_aParentMayEndBeforeItsDependentIsStored(t *testing.T) {
	r := newDependencyRig(t)
	parent := spec("")
	r.expect("", "p", parent)
	deliveries := make(chan struct{}, 2)
	r.cut(func(req *v1.DeliverMessagesRequest) bool {
		if len(req.GetMessages()) > 0 && len(deliveries) < cap(deliveries) {
			deliveries <- struct{}{}
		}
		return false
	})
	r.linked.Store(new(func() {
		r.run("p", parent)
		await.True(t, "the note is sent again", func() bool { return len(deliveries) == cap(deliveries) })
	}))
	child := specAfter("p", parent)
	r.expect("", "q", child)
	r.run("q", child)
}

func TestAfter_aParentThatDiesBetweenTwoTriesOfAWatchIsNotKept(t *testing.T) {
	r := newDependencyRig(t)
	r.set("dlq", &v1.QueueConfig{})
	r.set("p", &v1.QueueConfig{Partitions: 1, DeadLetterQueue: "dlq"})
	parent := spec("")
	r.expect("", "p", parent)
	r.relink.Store(true)
	r.linked.Store(new(func() { r.killNext("p") }))
	child := specAfter("p", parent)
	child.IgnoreFailedDependencies = true
	r.expect("", "q", child)
	r.run("dlq", parent)
	r.run("q", child)
}

func TestAfter_aWatchThatAnEarlierReleaseLeftDoesNotKeepADeadTask(t *testing.T) {
	r := newDependencyRig(t)
	r.set("dlq", &v1.QueueConfig{})
	r.set("p", &v1.QueueConfig{Partitions: 1})
	left, awaited := spec(""), spec("")
	child := specAfter("p", awaited)
	r.expect("", "p", awaited, left)
	r.expect("", "q", child)
	r.killNext("p")
	r.killNext("p")
	r.awaitDead(child)
	id, err := apierr.ParseUUID(left.GetId())
	require.NoError(t, err)
	require.NoError(t, r.With(r.ctx, routing.Root("default", "p"), func(p background.Partition) error {
		return r.Plan(r.ctx, p, func(s dependrules.Site) (dependrules.Plan, error) {
			plan, _, err := dependrules.Receive(s, []dependrules.Note{{Verb: dependrules.Watch, To: rows.Address{Queue: "p", ID: id}, From: rows.Address{Queue: "q", ID: routing.TaskID{1}}}})
			plan[0].Notes = nil // so that nothing finds out
			return plan, err
		})
	}))
	r.set("p", &v1.QueueConfig{Partitions: 1, DeadLetterQueue: "dlq"})
	r.run("dlq", left)
	require.Equal(t, v1.TaskState_TASK_STATE_DEAD, r.get("p", awaited.GetId()).GetState())
}

func TestAfter_aCompletionOutlivesTheDeletionOfItsQueue(t *testing.T) {
	r := newDependencyRig(t)
	parent := spec("")
	child := specAfter("p", parent)
	r.expect("", "p", parent)
	r.expect("", "q", child)
	r.cut(func(*v1.DeliverMessagesRequest) bool { return true })
	r.run("p", parent)
	r.deleteQueue("p")
	r.run("q", child)
}

func TestAfter_dependentsThatGoOrNeverCameLeaveNoRows(t *testing.T) {
	r := newDependencyRig(t)
	parent, final := spec(""), finalSpec(-1)
	first, merged := specAfter("p", parent), specAfter("p", parent)
	first.Unique, merged.Unique = &v1.Unique{Value: "v"}, &v1.Unique{Value: "v"}
	r.expect("", "q", final)
	r.expect("", "p", memberOf(final, parent))
	r.expect(reason.TaskNotFound, "q", specAfter("p", parent, spec("unknown")))
	both := specAfter("", first, merged)
	r.expect("", "q", first, merged, both)
	require.EqualValues(t, 1, r.get("q", both.GetId()).GetWaitingFor())
	for _, s := range []*v1.TaskSpec{both, first, final} {
		r.cancel("q", s)
	}
	r.awaitNoDependencies()
	r.expect("", "q", specAfter("p", parent))
	r.deleteQueue("q")
	r.awaitNoDependencies()
}

func TestAfter_isLimitedPerPartition(t *testing.T) {
	r := dependencyRig{&mailRig{fixture: newFixture(t, newStore(t, ""), func(o *Options) { o.Limits.Watches = 1 })}}
	final := finalSpec(1)
	r.expect("", "q", final, specAfter("", final))
	r.expect(reason.TooManyDependents, "q", specAfter("", final), memberOf(final, spec("")))
	r.awaitNoRows(rows.SpaceOutbox)
	r.expect("", "p", memberOf(final, spec("takes the place that the refused member has left")))
}

func TestBatch_countsEachMemberOnce(t *testing.T) {
	r := newDependencyRig(t)
	closeAt := func(s *v1.TaskSpec, size int64) string {
		_, err := r.CloseBatch(r.ctx, &v1.CloseBatchRequest{Namespace: "default", Queue: "q", Id: s.GetId(), Size: size})
		return reason.Of(err)
	}
	final := finalSpec(-1)
	a, b := memberOf(final, spec("")), memberOf(final, spec(""))
	r.expect(reason.TaskNotFound, "p", a)
	r.expect("", "q", final)
	r.expect("", "p", a, a)
	r.run("p", a)
	require.EqualValues(t, -1, r.get("q", final.GetId()).GetWaitingFor())
	require.Equal(t, []string{reason.BatchClosed, "", "", reason.BatchClosed}, []string{closeAt(final, 0), closeAt(final, 2), closeAt(final, 2), closeAt(final, 3)})
	r.expect("", "p", a, b)
	r.expect(reason.BatchClosed, "p", memberOf(final, spec("")))
	r.awaitNoRows(rows.SpaceOutcomes, rows.SpaceOutbox)
	require.EqualValues(t, 1, r.get("q", final.GetId()).GetWaitingFor())
	r.run("p", b)
	r.run("q", final)
	require.Empty(t, closeAt(final, 2))
	r.expect("", "p", b)

	empty := finalSpec(-1)
	r.expect("", "q", empty)
	require.Empty(t, closeAt(empty, 0))
	r.run("q", empty)
	r.awaitNoDependencies()
}

func TestBatch_sizeCanBeLoweredToItsMembers(t *testing.T) {
	r := newDependencyRig(t)
	final := finalSpec(5000)
	member := memberOf(final, spec(""))
	r.expect("", "q", final)
	r.expect("", "p", member)
	r.run("p", member)
	require.EqualValues(t, 1, r.get("q", final.GetId()).GetBatchMembers())
	req := &v1.CloseBatchRequest{Namespace: "default", Queue: "q", Id: final.GetId()}
	_, err := r.CloseBatch(r.ctx, req)
	require.ErrorContains(t, err, "at least 1,")
	req.Size = 1
	_, err = r.CloseBatch(r.ctx, req)
	require.NoError(t, err)
	r.run("q", final)
}

func TestBatch_refusesMembersThatCouldNeverRun(t *testing.T) {
	r := newDependencyRig(t)
	first, second := finalSpec(-1), finalSpec(-1)
	inner, follower := memberOf(second, finalSpec(-1)), specAfter("", first)
	inGroup := memberOf(first, spec(""))
	first.Key, inGroup.Key = "k", "k"
	r.expect("", "q", first, second, inner, follower, memberOf(second, specAfter("", follower, inner)), memberOf(inner, specAfter("", first)))
	r.expect(reason.InvalidDependency, "q", inGroup, memberOf(follower, spec("no batch")),
		memberOf(first, specAfter("", follower)), memberOf(first, specAfter("", second)), memberOf(inner, specAfter("", second)))
	r.expect("", "p", inGroup)
}
