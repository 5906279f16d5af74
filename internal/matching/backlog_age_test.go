package matching

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestPolls_even_out_a_backlog_from_before_the_queue_had_more_partitions(t *testing.T) {
	toExplain(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		add := func() {
			tasks := make([]*v1.TaskSpec, 20)
			for i := range tasks {
				tasks[i] = spec("x")
			}
			f.add("q", tasks...)
		}
		// The backlog is the work of 50 s, and stays that.
		for range 50 {
			add()
			time.Sleep(time.Second)
		}
		_, err := f.UpdateQueue(f.ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{Partitions: 4},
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
				tasks := f.poll("q", 5, time.Second, time.Minute)
				f.complete("q", tasks...)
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
