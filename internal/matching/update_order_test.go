package matching

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// addGroups adds tasks to "q" whose ids have no order, and returns the ids of each key.
func (f *fixture) addGroups(tasks, keys int, change func(i int, s *v1.TaskSpec)) map[string][]string {
	ids := map[string][]string{}
	f.addSpecs(tasks, func(i int, s *v1.TaskSpec) {
		s.Id, s.Key = uuid.NewString(), fmt.Sprint(i%keys)
		if ids[s.Key] = append(ids[s.Key], s.Id); change != nil {
			change(i, s)
		}
	})
	return ids
}

// workOffGroups completes the tasks of "other", and returns the ids of each key as a worker got them.
func (f *fixture) workOffGroups() map[string][]string {
	ids := map[string][]string{}
	for f.describe("other").GetCounts().GetReady() > 0 {
		leased := f.poll("other", 100, time.Second, 0)
		for _, l := range leased {
			ids[l.GetKey()] = append(ids[l.GetKey()], l.GetId())
		}
		f.complete("other", leased...)
	}
	return ids
}

func TestUpdateTasks_movesTheTasksOfAKeyAsTheyWereAddedWhateverTheirStates(t *testing.T) {
	two := int32(2)
	for name, config := range map[string]*v1.QueueConfig{
		"plain":     {Partitions: 3},
		"limited":   {Partitions: 3, KeyConcurrency: &two},
		"ordered":   {Partitions: 3, Ordered: true},
		"skip dead": {Partitions: 3, Ordered: true, SkipDead: true},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				f := timelessFixture(t, Options{Router: newStore(t, "")})
				f.createWith("q", config)
				f.createWith("other", &v1.QueueConfig{Partitions: 2, Ordered: true})
				want := f.addGroups(60, 5, func(i int, s *v1.TaskSpec) {
					if s.Priority, s.FairnessKey = int32(5-i%4), fmt.Sprint(i%3); i%7 == 6 {
						s.Delay = durationpb.New(time.Minute)
					}
				})
				for i := range 20 {
					for _, l := range f.poll("q", 1, time.Second, 0) {
						f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), NotRetryable: i%3 != 2, RetryDelay: durationpb.New(time.Minute)})
					}
				}
				require.NotZero(t, f.describe("q").GetCounts().GetDead())
				require.NotZero(t, f.describe("q").GetCounts().GetRetrying())
				op := f.endOf(f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "other", RateLimit: 70}))
				require.EqualValues(t, 60, op.GetChanged())
				time.Sleep(2 * time.Minute)
				require.Equal(t, want, f.workOffGroups())
				f.requireSound("q")
			})
		})
	}
}

func TestUpdateTasks_movesDeadLettersBackInOrderWhileOwnersDie(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const tasks = 200
		c, rng := newMortalCluster(t), rand.New(rand.NewPCG(3, 4))
		f := c.nodes[0]
		f.createWith("q", &v1.QueueConfig{Partitions: 3})
		f.createWith("other", &v1.QueueConfig{Partitions: 2, Ordered: true, DeadLetterQueue: "q"})
		want := map[string][]string{}
		var specs []*v1.TaskSpec
		for i := range tasks {
			s := spec(fmt.Sprint(i))
			s.Id, s.Key = uuid.NewString(), fmt.Sprint(i%20)
			specs, want[s.Key] = append(specs, s), append(want[s.Key], s.Id)
		}
		f.add("other", specs...)
		for round := 0; f.describe("q").GetCounts().GetReady() < tasks; round++ {
			require.Less(t, round, 1000)
			for _, l := range f.poll("other", 100, time.Second, 0) {
				f.fail("other", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), Error: "broken", NotRetryable: true})
			}
		}
		id := f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "other", Filter: inStates(v1.TaskState_TASK_STATE_DEAD), RateLimit: 15})
		for round := range 6 {
			c.kill(round, rng)
		}
		f = c.nodes[0]
		require.EqualValues(t, tasks, f.endOf(id).GetChanged())
		require.Equal(t, want, f.workOffGroups())
		f.requireSound("q")
	})
}
