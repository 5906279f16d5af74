package matching_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// forgetful is a way to an owner on which the first answer about each kind of end is lost.
type forgetful struct {
	*matching.Engine
	lost map[string]bool
}

func (f forgetful) lose(kind string) error {
	if f.lost[kind] {
		return nil
	}
	f.lost[kind] = true
	return reason.New(codes.Unavailable, reason.OutcomeUnknown, nil, "the answer is lost")
}

func (f forgetful) PartitionCompleteTasks(ctx context.Context, req *v1.PartitionCompleteTasksRequest) (*v1.PartitionCompleteTasksResponse, error) {
	resp, err := f.Engine.PartitionCompleteTasks(ctx, req)
	if lost := f.lose("complete"); err == nil && lost != nil {
		return nil, lost
	}
	return resp, err
}

func (f forgetful) PartitionReleaseTasks(ctx context.Context, req *v1.PartitionReleaseTasksRequest) (*v1.PartitionReleaseTasksResponse, error) {
	resp, err := f.Engine.PartitionReleaseTasks(ctx, req)
	if lost := f.lose("release"); err == nil && lost != nil {
		return nil, lost
	}
	return resp, err
}

func (f forgetful) PartitionFailTasks(ctx context.Context, req *v1.PartitionFailTasksRequest) (*v1.PartitionFailTasksResponse, error) {
	resp, err := f.Engine.PartitionFailTasks(ctx, req)
	if lost := f.lose("fail"); err == nil && lost != nil {
		return nil, lost
	}
	return resp, err
}

func (f forgetful) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	return f, true, nil
}

// TestQueues_anEndThatGotThroughUnheardIsNoRefusal: a node repeats the end of a lease of which
// it does not know whether it got through. When it did, the repetition finds no lease, which
// does not mean that nothing was done.
func TestQueues_anEndThatGotThroughUnheardIsNoRefusal(t *testing.T) {
	way := &forgetful{lost: map[string]bool{}}
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.Peers = way })
	way.Engine = f.Engine
	f.MakeQueue("q", 1)
	f.AddTo("q", 0, matchingtest.Spec("1"), matchingtest.Spec("2"), matchingtest.Spec("3"), matchingtest.Spec("4"))
	resp, err := f.PollTasks(f.Ctx, matchingtest.PollRequest("q", 4, 10*time.Second))
	require.NoError(t, err)
	tasks := resp.GetTasks()
	require.Len(t, tasks, 4)
	completed, err := f.CompleteTasks(f.Ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{tasks[0].GetLeaseToken()}})
	require.NoError(t, err)
	require.Equal(t, reason.OutcomeUnknown, completed.GetResults()[0].GetError().GetReason(), "another lease may have completed it")
	require.Equal(t, []string{reason.TaskAlreadyCompleted}, f.Complete("q", tasks[0]), "when nothing is repeated, a refusal is one")

	release := func() string {
		released, err := f.ReleaseTasks(f.Ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{tasks[1].GetLeaseToken()}})
		require.NoError(t, err)
		return released.GetResults()[0].GetError().GetReason()
	}
	require.Equal(t, reason.OutcomeUnknown, release())
	// When nothing is repeated, a refusal is one.
	require.Equal(t, reason.LeaseLost, release())

	failed, err := f.FailTasks(f.Ctx, &v1.FailTasksRequest{Namespace: "default", Queue: "q", Failures: []*v1.FailTasksRequest_Failure{
		{LeaseToken: tasks[2].GetLeaseToken(), Error: "e"}, {LeaseToken: tasks[3].GetLeaseToken(), Error: "e", NotRetryable: true},
	}})
	require.NoError(t, err)
	for _, r := range failed.GetResults() {
		require.Equal(t, reason.OutcomeUnknown, r.GetError().GetReason())
	}
}

// gone is a way to an owner that takes an add, is lost before it answers, and has no successor.
type gone struct {
	*matching.Engine
	calls int
}

func (g *gone) PartitionAddTasks(ctx context.Context, req *v1.PartitionAddTasksRequest) (*v1.PartitionAddTasksResponse, error) {
	if g.calls++; g.calls > 1 {
		return nil, reason.New(codes.Unavailable, reason.NotReady, nil, "the master does not answer: nothing was done")
	}
	if _, err := g.Engine.PartitionAddTasks(ctx, req); err != nil {
		return nil, err
	}
	return nil, reason.New(codes.Unavailable, reason.OutcomeUnknown, nil, "the connection is lost")
}

func (g *gone) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	return g, g.calls > 0, nil
}

// TestQueues_anAddThatMayHaveArrivedIsNotSaidToHaveDoneNothing: its producer would add the task again
// under another id.
func TestQueues_anAddThatMayHaveArrivedIsNotSaidToHaveDoneNothing(t *testing.T) {
	way := &gone{}
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.Peers = way })
	way.Engine = f.Engine
	f.MakeQueue("q", 1)
	_, err := f.AddTasks(f.Ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{matchingtest.Spec("x")}})
	require.Equal(t, reason.OutcomeUnknown, reason.Of(err), "%v", err)
}

// moving is a way to an owner that leaves before each first answer about an add.
type moving struct {
	*matching.Engine
	calls int
}

func (m *moving) PartitionAddTasks(ctx context.Context, req *v1.PartitionAddTasksRequest) (*v1.PartitionAddTasksResponse, error) {
	if m.calls++; m.calls%2 == 1 {
		return nil, reason.New(codes.Unavailable, reason.PartitionMoved, nil, "another node owns the partition")
	}
	return m.Engine.PartitionAddTasks(ctx, req)
}

func (m *moving) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	return m, true, nil
}

func TestAdd_that_is_repeated_says_which_of_two_tasks_with_one_id_is_new(t *testing.T) {
	way := &moving{}
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.Peers = way })
	way.Engine = f.Engine
	s := matchingtest.Spec("x")
	r := f.Add("q", s, matchingtest.Spec("y"), s)
	require.Equal(t, []bool{false, false, true}, []bool{r[0].GetAlreadyAdded(), r[1].GetAlreadyAdded(), r[2].GetAlreadyAdded()})
}

// lossy is a way to an owner that loses an answer on request, and whose partition 1 refuses purges.
type lossy struct {
	*matching.Engine
	loseNext bool
	purged   chan struct{}
}

func newLossy(t *testing.T) (*matchingtest.Fixture, *lossy) {
	way := &lossy{purged: make(chan struct{})}
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.Peers = way })
	way.Engine = f.Engine
	return f, way
}

func (l *lossy) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) { return l, true, nil }

var errAnswerLost = reason.New(codes.Unavailable, reason.OutcomeUnknown, nil, "the answer is lost")

func (l *lossy) PartitionAddTasks(ctx context.Context, req *v1.PartitionAddTasksRequest) (*v1.PartitionAddTasksResponse, error) {
	resp, err := l.Engine.PartitionAddTasks(ctx, req)
	if l.loseNext {
		l.loseNext = false
		return nil, errAnswerLost
	}
	return resp, err
}

func (l *lossy) RedrivePartition(ctx context.Context, req *v1.RedrivePartitionRequest) (*v1.RedrivePartitionResponse, error) {
	resp, err := l.Engine.RedrivePartition(ctx, req)
	if l.loseNext && !req.GetLook() {
		l.loseNext = false
		return nil, errAnswerLost
	}
	return resp, err
}

func (l *lossy) PurgePartition(ctx context.Context, req *v1.PurgePartitionRequest) (*v1.PurgePartitionResponse, error) {
	if req.GetPartition() == 1 {
		<-l.purged
		return nil, background.ErrStopping
	}
	defer close(l.purged)
	return l.Engine.PurgePartition(ctx, req)
}

func TestAdd_whose_answer_was_lost_tells_old_tasks_from_its_own(t *testing.T) {
	f, way := newLossy(t)
	old, own := matchingtest.Spec("old"), matchingtest.Spec("own")
	f.Add("q", old)
	way.loseNext = true
	r := f.Add("q", old, own, own)
	require.Equal(t, []bool{true, false, true}, []bool{r[0].GetAlreadyAdded(), r[1].GetAlreadyAdded(), r[2].GetAlreadyAdded()})
}

func TestRedrive_whose_answer_was_lost_keeps_its_limit(t *testing.T) {
	f, way := newLossy(t)
	f.Kill("q", 5)
	way.loseNext = true
	_, err := f.Redrive(&v1.RedriveDeadTasksRequest{All: true, Limit: 2})
	require.Equal(t, reason.OutcomeUnknown, reason.Of(err))
	require.EqualValues(t, 3, f.Describe("q").GetCounts().GetDead())
}

func TestPurge_that_fails_partway_says_so(t *testing.T) {
	f, _ := newLossy(t)
	f.MakeQueue("q", 2)
	f.AddTo("q", 0, matchingtest.Spec("x"), matchingtest.Spec("y"))
	_, err := f.PurgeQueue(f.Ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q"})
	require.Equal(t, reason.OutcomeUnknown, reason.Of(err))
	require.ErrorContains(t, err, "after 2 or more tasks")
}
