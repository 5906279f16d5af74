package matching_test

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestPolls_even_out_a_backlog_from_before_the_queue_had_more_partitions(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		add := func() {
			tasks := make([]*v1.TaskSpec, 20)
			for i := range tasks {
				tasks[i] = matchingtest.Spec("x")
			}
			f.Add("q", tasks...)
		}
		// The backlog is the work of 50 s, and stays that.
		for range 50 {
			add()
			time.Sleep(time.Second)
		}
		_, err := f.UpdateQueue(f.Ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{Partitions: 4},
			UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"partitions"}}})
		require.NoError(t, err)
		// Until the other partitions have a backlog too, they would pass their polls on.
		for range 20 {
			add()
			time.Sleep(time.Second)
		}
		var longest time.Duration
		for second := range 200 {
			add()
			for range 4 {
				tasks := f.Poll("q", 5, time.Second, time.Minute)
				f.Complete("q", tasks...)
				if second >= 180 {
					longest = max(longest, time.Since(tasks[0].GetAddedAt().AsTime()))
				}
				time.Sleep(time.Second / 4)
			}
		}
		// In one line, all would wait for 70 s. With equal shares of the polls, those of the first partition wait for 220 s.
		require.Less(t, longest, 105*time.Second)
	})
}

// One tenant's tasks fail and come back, so it falls behind while fairness lets the others through.
func TestPolls_keep_the_partitions_equally_old_while_one_fairness_key_falls_behind(t *testing.T) {
	// The numbers are the places of each worker.
	for name, crew := range map[string][]int{"equal workers": {8, 8, 8, 8}, "different workers": {1, 3, 8, 20}} {
		t.Run(name, func(t *testing.T) {
			config := &v1.QueueConfig{Partitions: 4, MaxAttempts: 3, Retry: &v1.RetryPolicy{InitialBackoff: durationpb.New(5 * time.Second)}}
			matchingtest.ToExplain(t, config, func(f *matchingtest.Fixture) {
				var over atomic.Bool
				var workers sync.WaitGroup
				defer workers.Wait()
				defer over.Store(true)
				for i, places := range crew {
					workers.Go(func() {
						for r := rand.New(rand.NewPCG(1, uint64(i))); !over.Load(); {
							tasks := f.Poll("q", places, time.Second, time.Minute)
							time.Sleep(time.Duration(2200+r.IntN(1600)) * time.Millisecond)
							var good []*v1.LeasedTask
							failures := &v1.FailTasksRequest{Namespace: "default", Queue: "q"}
							for _, task := range tasks {
								if task.GetFairnessKey() == "failing" {
									failures.Failures = append(failures.Failures, &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken()})
								} else {
									good = append(good, task)
								}
							}
							if len(good) > 0 {
								f.Complete("q", good...)
							}
							if len(good) < len(tasks) {
								_, err := f.FailTasks(f.Ctx, failures)
								assert.NoError(t, err)
							}
						}
					})
				}
				r := rand.New(rand.NewPCG(2, 0))
				var oldest, youngest float64
				for second := range 600 {
					tasks := make([]*v1.TaskSpec, 9)
					for i := range tasks {
						tasks[i] = matchingtest.Spec("x")
						tasks[i].FairnessKey = []string{"failing", "failing", "a", "b", "c"}[r.IntN(5)]
					}
					f.Add("q", tasks...)
					if time.Sleep(time.Second); second >= 400 && second%10 == 0 {
						var ages []float64
						for n := range int32(4) {
							d, err := f.DescribePartition(f.Ctx, &v1.DescribePartitionRequest{Namespace: "default", Queue: "q", Partition: n})
							require.NoError(t, err)
							ages = append(ages, d.GetStats().GetBacklogAge().AsDuration().Seconds())
						}
						oldest, youngest = oldest+slices.Max(ages), youngest+slices.Min(ages)
						if second == 590 {
							t.Logf("ages %.0f; the oldest partition was %.2f times as old as the youngest", ages, oldest/youngest)
						}
					}
				}
				require.Less(t, oldest/youngest, 1.6)
			})
		})
	}
}

func TestPolls_reach_the_old_backlog_of_one_key_without_pauses(t *testing.T) {
	for name, config := range map[string]*v1.QueueConfig{"plain": {}, "ordered": {Ordered: true}, "limited": {Concurrency: new(int32(2))}} {
		t.Run(name, func(t *testing.T) {
			config.Partitions = 4
			matchingtest.ToExplain(t, config, func(f *matchingtest.Fixture) {
				const tasks = 40
				for _, key := range []string{"0", "1", "2"} {
					for range tasks {
						f.Add("q", &v1.TaskSpec{Id: uuid.Must(uuid.NewV7()).String(), Kind: "k", Key: key})
					}
					time.Sleep(10 * time.Second)
					began := time.Now()
					for range tasks {
						f.Complete("q", f.Poll("q", 1, 20*time.Second, time.Minute)...)
					}
					require.Less(t, time.Since(began), 500*time.Millisecond, "key %s", key)
				}
			})
		})
	}
}
