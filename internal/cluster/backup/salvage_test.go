package backup_test

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestSalvage_givesASoundStoreAndCountsTheLossWhereverTheGapIs(t *testing.T) {
	tier.Declare(t, tier.CI)
	t.Parallel()
	old := start(t)
	old.fill("a")
	old.fill("b")
	call(old, old.CreateQueue, `"queue":"ordered","config":{"ordered":true}`)
	for i := range 12 {
		old.add("ordered", fmt.Sprintf(`"key":"%d"`, i%4))
	}
	b := old.backUp()
	all := b.records()
	census := backup.NewCensus()
	require.NoError(t, census.Add(b.rows))
	const width = 7
	for first := 0; first < len(all); first += width {
		t.Run(strconv.Itoa(first), func(t *testing.T) {
			t.Parallel()
			counts := census.Tasks
			if first/width%3 == 2 { // as in the backup of an older version
				counts = nil
			}
			s := backup.NewSalvage(b.source.GetBucketCount(), counts)
			var left, end []byte
			for i, r := range all {
				if i == first+width {
					end = r.Key
				}
				if i < first || end != nil {
					s.Add(r)
					left = r.Append(left)
				}
			}
			s.Gap(all[first].Key, end)
			loss, err := s.Plan(b.counts, time.Now())
			require.NoError(t, err)
			left, err = s.Mend(left)
			require.NoError(t, err)
			n := start(t).restore(taken{source: b.source, rows: append(left, s.Rest()...)}, false, s.Damaged...)

			lost := 0
			for _, q := range []string{"a", "b", "ordered"} {
				missing := n.checkSalvaged(q, old.states(q))
				if i := slices.IndexFunc(loss.Queues, func(l *backup.QueueLoss) bool { return l.Queue == q }); i >= 0 {
					l := loss.Queues[i]
					assert.True(t, int(l.Tasks) <= missing && missing <= int(l.AtMost) && (counts == nil || l.Tasks == l.AtMost), "%d missing: %+v", missing, l)
				} else {
					assert.True(t, missing == 0 || (counts == nil && loss.UnknownQueues > 0), q)
				}
				lost += missing
			}
			assert.EqualValues(t, lost, loss.Tasks)
		})
	}
}

// checkSalvaged checks that a queue is sound and works, and returns how many of some tasks it lacks.
func (n *node) checkSalvaged(queue string, had map[string]string) (missing int) {
	id := n.add(queue, `"key":"new"`).GetId()
	for stream := call(n, n.RepairQueue, `"queue":%q`, queue); ; {
		resp, err := stream.Recv()
		if err != nil {
			require.ErrorIs(n.t, err, io.EOF)
			break
		}
		assert.Empty(n.t, resp.GetReport().GetFindings(), queue)
	}
	for id := range had {
		resp, _ := n.GetTask(n.t.Context(), &v1.GetTaskRequest{Queue: queue, Id: id})
		if resp.GetTask().GetKind() != "k" {
			missing++
			assert.NotEqual(n.t, v1.TaskState_TASK_STATE_COMPLETED, resp.GetTask().GetState(), "a lost task")
		}
	}
	call(n, n.ResumeQueue, `"queue":%q`, queue)
	for done := ""; done != id; {
		done = n.finish(queue)
	}
	return missing
}
