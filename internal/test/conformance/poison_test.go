package conformance

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestPoison_killsNoOtherTask(t *testing.T) {
	each(t, func(s *scene) { s.poison(s.server.Addr, 150, 3, func(int64) {}) })
}

func TestPoison_killsNoOtherTaskWhileNodesAreKilled(t *testing.T) {
	tier.Declare(t, tier.Verify)
	require.NoError(t, setUp())
	for _, l := range languages {
		if _, lacks := l.lacks[works]; lacks {
			continue
		}
		pools := []string{""}
		if l.name == "python" {
			pools = []string{"thread", "process", "async"}
		}
		for _, pool := range pools {
			t.Run(strings.TrimSuffix(l.name+"-"+pool, "-"), func(t *testing.T) {
				cluster, err := harness.NewCluster(shared.Program, t.TempDir(), harness.Layout{Members: 3})
				require.NoError(t, err)
				t.Cleanup(cluster.Close)
				require.NoError(t, cluster.Start(t.Context()))
				l.env = append(slices.Clip(l.env), "CONFORMANCE_POOL="+pool)
				s := newScene(t, l, cluster[0])
				kills := int64(0)
				// One node dies at the start, and another with every second death of a task.
				s.poison(cluster[0].Addr+","+cluster[1].Addr+","+cluster[2].Addr, 3000, 10, func(dead int64) {
					if dead >= 2*kills {
						node := cluster[kills%3]
						node.Kill()
						require.NoError(t, node.Start(t.Context()))
						kills++
					}
				})
			})
		}
	}
}

// poison runs tasks of which some crash their process or hang, on two workers that are restarted when they exit. It calls
// meanwhile now and then.
func (s *scene) poison(address string, total, bad int, meanwhile func(dead int64)) {
	var tasks []switchyard.Task
	for i := range total {
		t := switchyard.Task{Kind: "sleep", Payload: []byte(`{"seconds":0.01}`), JSON: true, LeaseTime: 5 * time.Second, Timeout: time.Minute,
			OnFailure: &switchyard.FailureHandler{Kind: "mourn", LeaseTime: 5 * time.Second}}
		if every := total / bad; i%every == every/2 {
			how := []string{"exit", "kill", "hang"}[i/every%3]
			t.Kind, t.Payload = "poison", []byte(s.json(object{"how": how}))
			if how == "hang" {
				t.Timeout = time.Second
			}
		}
		tasks = append(tasks, t)
	}
	added, err := s.client.AddMany(s.Context(), queue, tasks)
	require.NoError(s, err)
	var culprits []string
	for i, result := range added {
		if tasks[i].Kind == "poison" {
			culprits = append(culprits, result.ID)
		}
	}

	var workers [2]*adapter
	require.NoError(s, await.Poll(s.Context(), 10*time.Minute, 100*time.Millisecond, func() error {
		for i, w := range workers {
			if w == nil || !w.Running() {
				workers[i] = s.worker(settings{address: address, slots: 8, killAfter: 1})
			}
		}
		n := s.describe().Counts
		meanwhile(n.Dead)
		if n.Dead < int64(bad) || n.Ready+n.Leased+n.Delayed+n.Retrying > 0 {
			return fmt.Errorf("tasks are left: %+v", n)
		}
		return nil
	}))
	for _, id := range s.find(switchyard.TaskDead, "sleep", "mourn") {
		s.Errorf("a healthy task has died: %+v", s.get(id).Attempts)
	}
	require.Len(s, s.find(switchyard.TaskCompleted, "sleep"), total-bad)
	got := s.mournings(bad)
	for _, id := range culprits {
		want := map[any]string{"exit": "WorkerCrashed", "kill": "WorkerCrashed", "hang": "Timeout"}[got[id].Input["how"]]
		require.NotEmpty(s, want, "no failure handler has run for task %s", id)
		require.Equal(s, want, got[id].Type, got[id].Message)
	}
}
