package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/internal/test/shop/audit"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// prometheusConfig has the intervals of deploy/prometheus/prometheus.yaml, and the job of docs/monitoring.md.
const prometheusConfig = `global: {scrape_interval: 15s, evaluation_interval: 1m}
rule_files: [%q]
scrape_configs:
  - job_name: switchyard
    honor_labels: true
    scheme: https
    tls_config: {ca_file: %q}
    authorization: {credentials_file: %q}
    file_sd_configs: [{files: [%q], refresh_interval: 5s}]
`

// machineLabel has the name of a target's node.
const machineLabel = "machine"

// Prometheus scrapes a secure cluster.
type Prometheus struct {
	record  *Record
	address string
	targets string // the file
	process *harness.Process
	release func()
	stop    context.CancelFunc
	reading sync.WaitGroup
}

// StartPrometheus starts one without targets, whose files are in dir. The caller must close it.
func StartPrometheus(ctx context.Context, record *Record, dir, caFile, keyFile string) (*Prometheus, error) {
	root, err := harness.Root()
	if err != nil {
		return nil, err
	}
	p := &Prometheus{record: record, targets: filepath.Join(dir, "prometheus-targets.json")}
	config := filepath.Join(dir, "prometheus.yaml")
	text := fmt.Sprintf(prometheusConfig, filepath.Join(root, "deploy", "prometheus", "alerts.yaml"), caFile, keyFile, p.targets)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		return nil, err
	}
	if p.address, p.release, err = ports.Reserve(); err != nil {
		return nil, err
	}
	ctx, p.stop = context.WithCancel(ctx)
	p.process, err = harness.Spawn(harness.Command(context.Background(), "prometheus", "--config.file", config,
		"--storage.tsdb.path", filepath.Join(dir, "prometheus"), "--web.listen-address", p.address), filepath.Join(dir, "prometheus.log"))
	if err == nil {
		err = p.process.Await(ctx, await.Limit, p.readAlerts)
	}
	if err != nil {
		p.Close()
		return nil, fmt.Errorf("starting Prometheus: %w", err)
	}
	p.reading.Go(func() {
		for pace.Sleep(ctx, time.Second) {
			if err := p.readAlerts(ctx); err != nil && ctx.Err() == nil {
				record.fail(err)
				return
			}
		}
	})
	return p, nil
}

// Close kills it.
func (p *Prometheus) Close() {
	p.stop()
	p.reading.Wait()
	p.process.Kill()
	p.release()
}

// Scrape replaces the targets by the addresses of some nodes, by name.
func (p *Prometheus) Scrape(nodes map[string]string) error {
	var groups []map[string]any
	for name, address := range nodes {
		groups = append(groups, map[string]any{"targets": []string{address}, "labels": map[string]string{machineLabel: name}})
	}
	text, err := json.Marshal(groups)
	if err != nil {
		return err
	}
	if err := os.WriteFile(p.targets+".new", text, 0o600); err != nil {
		return err
	}
	return os.Rename(p.targets+".new", p.targets)
}

// Scraped returns how many targets have answered their last scrape.
func (p *Prometheus) Scraped(ctx context.Context) (int, error) {
	var data struct{ Result []json.RawMessage }
	err := p.get(ctx, "query?query=up==1", &data)
	return len(data.Result), err
}

func (p *Prometheus) readAlerts(ctx context.Context) error {
	var data struct {
		Alerts []struct {
			State               string
			Labels, Annotations map[string]string
		}
	}
	if err := p.get(ctx, "alerts", &data); err != nil {
		return err
	}
	firing := map[key]bool{}
	for _, a := range data.Alerts {
		if a.State == "firing" {
			k := key{audit.Prometheus, fmt.Sprint(a.Labels)}
			firing[k] = true
			p.record.fire(k, a.Labels["alertname"], cmp.Or(a.Labels["member"], a.Labels[machineLabel]), a.Annotations["summary"])
		}
	}
	p.record.resolve(func(k key) bool { return k.channel == audit.Prometheus && !firing[k] })
	return nil
}

func (p *Prometheus) get(ctx context.Context, path string, data any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.address+"/api/v1/"+path, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s of Prometheus: %s", path, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(&struct{ Data any }{data})
}
