package matching_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// namedPoll promises to be abandoned within a minute, and asks for leases of a second.
func namedPoll(id string, tasks int, wait time.Duration) *v1.PollTasksRequest {
	req := matchingtest.PollRequest("q", tasks, wait)
	req.PollId = id
	req.AbandonSeconds = 60
	req.WorkerVersion = "v1"
	req.MaxTasksPerKey = int32(tasks)
	req.LeaseTime = durationpb.New(time.Second)
	return req
}

func pollWithID(f *matchingtest.Fixture, id string, tasks int) []*v1.LeasedTask {
	f.Helper()
	resp, err := f.PollTasks(f.Ctx, namedPoll(id, tasks, time.Minute))
	require.NoError(f, err)
	require.Len(f, resp.Tasks, tasks)
	return resp.Tasks
}

func abandon(f *matchingtest.Fixture, ids ...string) (released int) {
	f.Helper()
	resp, err := f.AbandonPolls(f.Ctx, &v1.AbandonPollsRequest{Namespace: "default", Queue: "q", PollIds: ids})
	require.NoError(f, err)
	return int(resp.Released)
}

func TestAbandon_returnsOnlyThatPollsTasksUnspentAlsoUnderANewOwner(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 4, MaxAttempts: 1, Timeout: durationpb.New(time.Hour)}, func(f *matchingtest.Fixture) {
		f.Add("q", matchingtest.Spec("a"), matchingtest.Spec("b"))
		lost := pollWithID(f, "lost", 1)[0]
		seen := pollWithID(f, "seen", 1)[0]
		f.UnloadAll("q", 4)
		require.Equal(t, 1, abandon(f, "lost", "never sent"))

		again := pollWithID(f, "next", 1)[0]
		require.Equal(t, lost.Id, again.Id)
		require.EqualValues(t, 1, again.Attempt)
		require.Zero(t, abandon(f, "lost"))
		require.Equal(t, []string{reason.LeaseLost}, f.Complete("q", lost))
		require.Equal(t, []string{"", ""}, f.Complete("q", seen, again))
	})
}

func TestAbandon_keepsTheOrderOfAGroup(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Ordered: true, MaxAttempts: 1}, func(f *matchingtest.Fixture) {
		for _, payload := range []string{"a", "b", "c", "d"} {
			task := matchingtest.Spec(payload)
			task.Key = "account"
			f.Add("q", task)
		}
		pollWithID(f, "lost", 3)
		require.Equal(t, 3, abandon(f, "lost"))
		for _, payload := range []string{"a", "b", "c", "d"} {
			task := f.Next()
			require.Equal(t, payload, string(task.Payload))
			f.Complete("q", task)
		}
	})
}

func TestAbandon_leavesATaskThatHasReachedItsWorker(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.Add("q", matchingtest.Spec("extended"), matchingtest.Spec("watched"), matchingtest.Spec("neither"))
		tasks := pollWithID(f, "poll", 3)
		beginSuspect(f, tasks[0])
		_, err := f.WatchLeases(f.Ctx, &v1.WatchLeasesRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{tasks[1].LeaseToken}})
		require.NoError(t, err)
		require.Equal(t, 1, abandon(f, "poll"))
		require.Equal(t, []string{"", "", reason.LeaseLost}, f.Complete("q", tasks...))
	})
}

func TestAbandon_endsAWaitingPollAndRefusesOneThatComesLater(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *matchingtest.Fixture) {
		answered := make(chan *v1.PollTasksResponse, 1)
		go func() {
			resp, _ := f.PollTasks(f.Ctx, namedPoll("waiting", 1, time.Hour))
			answered <- resp
		}()
		time.Sleep(time.Second)
		abandon(f, "waiting", "delayed")
		id := f.Add("q", matchingtest.Spec("x"))[0].Id
		require.Empty(t, (<-answered).GetTasks())
		_, err := f.PollTasks(f.Ctx, namedPoll("delayed", 1, 0))
		require.Equal(t, reason.InvalidRequest, reason.Of(err))
		require.Equal(t, v1.TaskState_TASK_STATE_READY, f.Get("q", id).State)
	})
}

func TestLease_outlastsThePromiseOfItsPollOnlyWhereThatSavesATask(t *testing.T) {
	for name, c := range map[string]struct {
		attempts                   int32
		timeout                    time.Duration
		newOwner, extended, leased bool
	}{
		"the last attempt":            {attempts: 1, leased: true},
		"the last one with a timeout": {attempts: 1, timeout: time.Second, leased: true},
		"a new owner":                 {attempts: 2, newOwner: true, leased: true},
		"attempts to spare":           {attempts: 2},
		"a task that has arrived":     {attempts: 1, newOwner: true, extended: true},
	} {
		t.Run(name, func(t *testing.T) {
			matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, MaxAttempts: c.attempts, Timeout: durationpb.New(c.timeout)}, func(f *matchingtest.Fixture) {
				f.Add("q", matchingtest.Spec("x"))
				task := pollWithID(f, "poll", 1)[0]
				if c.extended {
					beginSuspect(f, task)
				}
				if c.newOwner {
					f.UnloadAll("q", 1)
					f.Get("q", task.Id)
				}
				time.Sleep(55 * time.Second)
				require.Equal(t, c.leased, f.Get("q", task.Id).State == v1.TaskState_TASK_STATE_LEASED)
				time.Sleep(10 * time.Second)
				require.NotEqual(t, v1.TaskState_TASK_STATE_LEASED, f.Get("q", task.Id).State)
			})
		})
	}
}

func TestAbandon_isKnownToTheNextOwnerForAWhile(t *testing.T) {
	for level, stored := range map[feature.Level]bool{feature.Fifth: false, feature.Sixth: true} {
		matchingtest.InBubble(t, func(t *testing.T) {
			gate := &feature.Gate{}
			gate.Raise(level)
			f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Level: gate})
			f.MakeQueue("q", 1)
			refused := func(id string) bool {
				_, err := f.PollTasks(f.Ctx, namedPoll(id, 1, 0))
				return reason.Of(err) == reason.InvalidRequest
			}
			abandon(f, "oldest")
			for i := range rows.MaxAbandoned {
				abandon(f, fmt.Sprint("delayed ", i))
			}
			f.UnloadAll("q", 1)
			require.Equal(t, stored, refused("delayed 0"))
			require.False(t, refused("oldest"))
			require.False(t, refused("another"))

			time.Sleep(3 * time.Minute)
			require.False(t, refused("delayed 1"))
		})
	}
}

func TestAbandon_isNotAnsweredByAFormerOwner(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		store := matchingtest.NewStore(t, "")
		former := matchingtest.TimelessFixture(t, matching.Options{Router: store})
		former.MakeQueue("q", 1)
		former.Add("q", matchingtest.Spec("x"))
		pollWithID(matchingtest.TimelessFixture(t, matching.Options{Router: store}), "lost", 1)
		require.Equal(t, 1, abandon(former, "lost"))
	})
}

// lossyPeer is the owner of all partitions. It loses the first answer with tasks that travels in one direction.
type lossyPeer struct {
	v1.MatchingServiceServer
	direction v1.Forward
	lost      atomic.Bool
}

func (p *lossyPeer) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	return p, false, nil
}

func (p *lossyPeer) PartitionPollTasks(ctx context.Context, req *v1.PartitionPollTasksRequest) (*v1.PartitionPollTasksResponse, error) {
	resp, err := p.MatchingServiceServer.PartitionPollTasks(ctx, req)
	if len(resp.GetResponse().GetTasks()) > 0 && req.Header.Forward == p.direction && !p.lost.Swap(true) {
		return nil, reason.New(codes.Unavailable, reason.OutcomeUnknown, nil, "the connection was lost")
	}
	return resp, err
}

func TestPoll_asksToBeAbandonedWhenTasksAreLostBetweenNodes(t *testing.T) {
	for direction, at := range map[v1.Forward]struct{ tasks, poll int32 }{
		v1.Forward_FORWARD_UNSPECIFIED: {},
		v1.Forward_FORWARD_TO_PARENT:   {tasks: 0, poll: 1},
		v1.Forward_FORWARD_TO_CHILD:    {tasks: 1, poll: 0},
	} {
		t.Run(direction.String(), func(t *testing.T) {
			matchingtest.InBubble(t, func(t *testing.T) {
				peer := &lossyPeer{direction: direction}
				f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Peers: peer})
				peer.MatchingServiceServer = f.Engine
				f.MakeQueue("q", 2)
				f.AddTo("q", at.tasks, matchingtest.Spec("lost"), matchingtest.Spec("must not hide that"))

				req := namedPoll("poll", 1, time.Minute)
				var resp *v1.PollTasksResponse
				if direction == v1.Forward_FORWARD_UNSPECIFIED {
					resp, _ = f.PollTasks(f.Ctx, req)
				} else {
					answer, _ := f.PartitionPollTasks(f.Ctx, &v1.PartitionPollTasksRequest{Header: &v1.PartitionHeader{Partition: at.poll}, Request: req})
					resp = answer.GetResponse()
				}
				require.True(t, resp.GetAbandon())
				require.Empty(t, resp.Tasks)
				require.Equal(t, 1, abandon(f, "poll"))
			})
		})
	}
}

// slowForward is the owner of all partitions. It holds up the polls that are forwarded to a parent.
type slowForward struct {
	v1.MatchingServiceServer
	arrive chan struct{}
}

func (p *slowForward) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	return p, false, nil
}

func (p *slowForward) PartitionPollTasks(ctx context.Context, req *v1.PartitionPollTasksRequest) (*v1.PartitionPollTasksResponse, error) {
	if req.Header.Forward == v1.Forward_FORWARD_TO_PARENT {
		<-p.arrive
	}
	return p.MatchingServiceServer.PartitionPollTasks(ctx, req)
}

func TestAbandon_returnsWhatAForwardedPollGetsFromAnOwnerThatHasNotHeardOfIt(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		peer := &slowForward{arrive: make(chan struct{})}
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Peers: peer})
		peer.MatchingServiceServer = f.Engine
		f.MakeQueue("q", 2)
		task := matchingtest.Spec("x")
		f.AddTo("q", 0, task)
		answered := make(chan *v1.PartitionPollTasksResponse)
		go func() {
			req := namedPoll("poll", 1, time.Minute)
			req.LeaseTime = durationpb.New(time.Hour)
			answer, _ := f.PartitionPollTasks(f.Ctx, &v1.PartitionPollTasksRequest{Header: &v1.PartitionHeader{Partition: 1}, Request: req})
			answered <- answer
		}()
		time.Sleep(time.Second)
		abandon(f, "poll")
		f.UnloadAll("q", 1)
		close(peer.arrive)

		require.Empty(t, (<-answered).GetResponse().GetTasks())
		time.Sleep(time.Second)
		require.Equal(t, v1.TaskState_TASK_STATE_READY, f.Get("q", task.Id).State)
	})
}
