package server

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// metric is what a node shows of queue q, and whether it does. state may be empty.
func metric(t *testing.T, s *Server, name, state string) (v float64, ok bool) {
	t.Helper()
	if state != "" {
		state = `,state="` + state + `"`
	}
	_, body := get(t, s, "/metrics")
	for line := range strings.Lines(body) {
		if rest, found := strings.CutPrefix(line, name+`{namespace="default",queue="q"`+state+`} `); found {
			if _, err := fmt.Sscan(rest, &v); err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			return v, true
		}
	}
	return 0, false
}

func TestMetrics_afterARestartWithoutWorkersTellWhatWaits(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	onDisk := func(c *Config) { c.DataDir = dir; c.BucketCount = 10 }
	s, stop := startReal(t, onDisk)
	if _, err := v1.NewTaskServiceClient(connect(t, s)).AddTasks(shortly(t), someTask("waits")); err != nil {
		t.Fatal(err)
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	s, stop = startReal(t, onDisk)
	defer stop()
	await.True(t, "the task is counted", func() bool { n, _ := metric(t, s, "switchyard_matching_tasks", "ready"); return n == 1 })
	first, _ := metric(t, s, "switchyard_matching_backlog_age_seconds", "")
	if first <= 0 {
		t.Errorf("the task has waited for %v s", first)
	}
	await.True(t, "it grows older", func() bool {
		age, _ := metric(t, s, "switchyard_matching_backlog_age_seconds", "")
		return age > first
	})
}

func TestMetrics_ofAllTasksAreAtOneNodeOfACluster(t *testing.T) {
	tier.Declare(t, tier.CI)
	c := newTestCluster(t)
	for _, name := range []string{"n1", "n2", "n3"} {
		c.add(name, "s1", allRoles...)
	}
	c.bootstrap(c.nodes["n1"])
	if _, err := v1.NewTaskServiceClient(connect(t, c.nodes["n1"].Server)).AddTasks(shortly(t), someTask("waits")); err != nil {
		t.Fatal(err)
	}
	counting := func() (one string) {
		await.True(t, "one node counts the task", func() bool {
			var all []string
			for name, n := range c.nodes {
				if v, ok := metric(t, n.Server, "switchyard_matching_tasks", "ready"); ok && v == 1 {
					all = append(all, name)
				}
			}
			if len(all) != 1 {
				return false
			}
			one = all[0]
			return true
		})
		return one
	}
	first := counting()
	c.end(first)
	delete(c.nodes, first)
	counting()
}

func TestMetrics_showRetriesBetweenNodes(t *testing.T) {
	c := newTestCluster(t)
	c.add("n1", "s1", allRoles...)
	c.bootstrap(c.nodes["n1"])
	wanted := []string{`switchyard_client_retry_budget{client="node"}`, `{balancer="s1",`}
	for _, method := range []string{"owner", "partition_counts", "master_lost", "store", "store_map", "store_admin", "admin"} {
		wanted = append(wanted, `switchyard_client_retries_total{client="node",method="`+method+`"}`)
	}
	for _, want := range wanted {
		await.True(t, want, func() bool {
			_, body := get(t, c.nodes["n1"].Server, "/metrics")
			return strings.Contains(body, want)
		})
	}
}
