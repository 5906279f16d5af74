package upgrade

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func (n *node) poll(q queue, most int, lease string) []*v1.LeasedTask {
	return n.pollJournals(q, most, lease, 0)
}

func (n *node) pollJournals(q queue, most int, lease string, version int) []*v1.LeasedTask {
	request := q.request(`"identity":"worker","maxTasks":%d,"wait":"0.01s","leaseTime":%q,"journalVersion":%d`, most, lease, version)
	return n.call("TaskService/PollTasks", request).(*v1.PollTasksResponse).Tasks
}

func (n *node) complete(q queue, tokens ...[]byte) {
	q.Sticky = "" // the token tells
	n.call("TaskService/CompleteTasks", q.request(`"leaseTokens":%s`, encode(tokens)))
}

func (n *node) counts(q queue) *v1.QueueCounts {
	return n.call("QueueService/DescribeQueue", q.request("")).(*v1.DescribeQueueResponse).Counts
}

// drain works all tasks off. Each must come once, with its content and in its turn, and nothing may be left.
func (n *node) drain(tasks []*task) {
	open, queues := map[string]*task{}, map[queue]bool{}
	for _, t := range tasks {
		open[t.ID], queues[t.queue] = t, true
	}
	// The tasks behind the old leases get their chance to come too early.
	for q := range queues {
		n.work(q, open)
	}
	for _, t := range tasks {
		if t.Lease != nil {
			n.complete(t.queue, t.Lease)
			delete(open, t.ID)
		}
	}
	await.NoError(n.t, "all tasks are delivered", func() error {
		left := map[queue]int{}
		for _, t := range open {
			// A sticky queue lasts for only a day without its worker.
			if t.Sticky == "" || !strings.Contains(n.log(), "unused sticky queue deleted") {
				left[t.queue]++
			}
		}
		for q := range left {
			n.work(q, open)
		}
		if len(left) > 0 {
			return fmt.Errorf("missing: %v", left)
		}
		return nil
	})

	namespaces := map[string]bool{}
	for q := range queues {
		assert.Empty(n.t, n.poll(q, 100, "600s"), "%v has more tasks than it had", q)
		namespaces[q.Namespace] = true
	}
	for _, namespace := range slices.Sorted(maps.Keys(namespaces)) {
		await.NoError(n.t, "the queues are empty", func() error {
			for _, entry := range n.call("QueueService/ListQueues", fmt.Sprintf(`{"namespace":%q}`, namespace)).(*v1.ListQueuesResponse).Queues {
				if proto.Size(entry.Counts) > 0 {
					return fmt.Errorf("%s/%s counts %v", namespace, entry.Queue.Name, entry.Counts)
				}
			}
			return nil
		})
	}
}

// work completes what one poll of a queue gets, and takes it out of the open tasks.
func (n *node) work(q queue, open map[string]*task) {
	var ids []string
	var tokens [][]byte
	version := 0
	for _, t := range open {
		if t.queue == q {
			version = max(version, t.JournalVersion)
		}
	}
	for _, got := range n.pollJournals(q, 100, "600s", version) {
		t := open[got.Id]
		require.True(n.t, t != nil && t.queue == q && t.Lease == nil && !slices.Contains(ids, t.ID), "%v must not deliver %.300v", q, got)
		assert.Empty(n.t, changes("", t.Content, decode(n.t, withZeros.Format(got))), "%v delivers %s with other content", q, t.ID)
		for _, id := range t.After {
			assert.Nil(n.t, open[id], "%v delivers %s before %s is completed", q, t.ID, id)
		}
		assert.True(n.t, open[t.Behind] == nil || slices.Contains(ids, t.Behind), "%v delivers %s before %s", q, t.ID, t.Behind)
		ids, tokens = append(ids, t.ID), append(tokens, got.LeaseToken)
	}
	if len(tokens) > 0 {
		n.complete(q, tokens...)
	}
	for _, id := range ids {
		delete(open, id)
	}
}
