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

// documentedMetrics returns the names in the table of metrics in docs/monitoring.md.
func documentedMetrics(t *testing.T) map[string]bool {
	page, err := os.ReadFile("../../../docs/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "\n## Metrics\n")
	names := map[string]bool{}
	for part := range strings.SplitSeq(table, "`") {
		if strings.HasPrefix(part, "switchyard_") {
			names[part] = true
		}
	}
	return names
}

// baselineMetrics returns the names in the baseline, which also has the metrics of clusters and of rare events.
func baselineMetrics(t *testing.T) map[string]bool {
	baseline, err := os.ReadFile("../../../server/testdata/baseline/metrics.txt")
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	for _, word := range strings.Fields(string(baseline)) {
		if strings.HasPrefix(word, "switchyard_") {
			names[word] = true
		}
	}
	if len(names) < 100 {
		t.Fatalf("only %d metrics in the baseline", len(names))
	}
	return names
}

func TestMetrics_ofTheBaselineAreDocumented(t *testing.T) {
	documented := documentedMetrics(t)
	for name := range baselineMetrics(t) {
		if !documented[name] {
			t.Errorf("docs/monitoring.md does not explain %s", name)
		}
	}
}

// docs/monitoring.md lists what /metrics of a working server has, name by name.
func TestMetrics_areDocumented(t *testing.T) {
	processTest(t)
	n := newNode(t, t.TempDir())
	n.start()
	c := recorded.New(dial(t, n.Addr), history.NewRecorder(), "metrics", "client")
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
	response, err := http.Get("http://" + n.Addr + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	documented, found := documentedMetrics(t), map[string]bool{}
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		name, ok := strings.CutPrefix(lines.Text(), "# TYPE ")
		if !ok || !strings.HasPrefix(name, "switchyard_") {
			continue
		}
		name = strings.Fields(name)[0]
		found[name] = true
		if !documented[name] {
			t.Errorf("docs/monitoring.md does not explain %s", name)
		}
	}
	if len(found) < 5 {
		t.Errorf("only %d metrics found", len(found))
	}
}
