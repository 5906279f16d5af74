package crashtest

import (
	"bufio"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	switchyardv1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// docs/operations.md lists what /metrics of a working server has, name by name.
func TestMetrics_areDocumented(t *testing.T) {
	processTest(t)
	n := newNode(t, t.TempDir())
	n.start()
	c := recorded.New(dial(t, n.addr), history.NewRecorder(), "metrics", "client")
	if _, err := c.Add(t.Context(), []*switchyardv1.TaskSpec{recorded.NewTask(10), recorded.NewTask(10)}); err != nil {
		t.Fatal(err)
	}
	tasks, err := c.Poll(t.Context(), 1, 5*time.Second, 0)
	if err != nil || len(tasks) != 1 {
		t.Fatalf("%d tasks, error %v", len(tasks), err)
	}
	if _, err := c.Complete(t.Context(), tasks); err != nil {
		t.Fatal(err)
	}
	response, err := http.Get("http://" + n.addr + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	page, err := os.ReadFile("../../../docs/operations.md")
	if err != nil {
		t.Fatal(err)
	}
	documented, found := string(page), map[string]bool{}
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		name, ok := strings.CutPrefix(lines.Text(), "# TYPE ")
		if !ok || !strings.HasPrefix(name, "switchyard_") {
			continue
		}
		name = strings.Fields(name)[0]
		found[name] = true
		if !strings.Contains(documented, "`"+name+"`") {
			t.Errorf("docs/operations.md does not explain %s", name)
		}
	}
	if len(found) < 5 {
		t.Errorf("only %d metrics found", len(found))
	}
	// These are there once a queue has several partitions, or a partition panicked, in a cluster, in a
	// replica set of several members, when the tasks in the store were counted, with a namespace that has quotas,
	// or after a failure, a fire of a schedule or a message between partitions.
	later := map[string]bool{
		"switchyard_namespace_*":                          true,
		"switchyard_certificate_expiry_timestamp_seconds": true,
		"switchyard_matching_partition_panics_total":      true,
		"switchyard_cluster_clock_ahead_seconds":          true,
		"switchyard_store_rows_differ":                    true, "switchyard_store_compared_timestamp_seconds": true, "switchyard_store_compared_bytes_total": true,
		"switchyard_matching_forwards_total": true, "switchyard_matching_force_loads_total": true,
		"switchyard_matching_queue_partitions": true, "switchyard_matching_partition_changes_total": true,
		"switchyard_cluster_spread_differs": true, "switchyard_store_member_holds_forgotten": true,
		"switchyard_matching_tasks": true, "switchyard_matching_backlog_age_seconds": true, "switchyard_matching_queue_paused": true,
		"switchyard_matching_task_failures_total": true, "switchyard_matching_schedule_events_total": true, "switchyard_matching_outbox_messages_total": true,
		"switchyard_matching_workers_wanted": true, "switchyard_matching_queue_dead_letters": true, "switchyard_matching_key_backlog_age_seconds": true,
		"switchyard_matching_silent_tasks": true, "switchyard_matching_queues_summed": true, "switchyard_matching_tasks_counted_timestamp_seconds": true,
	}
	for _, part := range strings.Split(documented, "`") {
		if strings.HasPrefix(part, "switchyard_") && !found[part] && !later[part] {
			t.Errorf("docs/operations.md explains %s, which a server does not have", part)
		}
	}
}
