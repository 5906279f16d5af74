package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

// startNginx returns the URL of a proxy for the address.
func startNginx(t *testing.T, upstream string) string {
	tier.Declare(t, tier.CI)
	program, err := exec.LookPath("nginx")
	if err != nil {
		program, err = exec.LookPath("/usr/sbin/nginx")
	}
	if err != nil {
		tier.Missing(t, err)
	}
	dir := t.TempDir()
	address := ports.Address(t)
	config := fmt.Appendf(nil, `daemon off; master_process off; pid pid; events {}
		http {
			access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; scgi_temp_path t; uwsgi_temp_path t;
			server { listen %s; location / { proxy_pass http://%s; } }
		}`, address, upstream)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), config, 0o600))
	c := exec.CommandContext(t.Context(), program, "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	require.NoError(t, c.Start())
	t.Cleanup(func() { _ = c.Wait() })
	awaitPage(t, "http://"+address, "502")
	return "http://" + address
}

// awaitPage waits until the status and the body match a pattern, and returns them.
func awaitPage(t *testing.T, url, pattern string) (page string) {
	t.Helper()
	wanted := regexp.MustCompile(pattern)
	await.True(t, url+" has "+pattern, func() bool {
		response, err := http.Get(url)
		if err != nil {
			return false
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		page = fmt.Sprintf("%d %s", response.StatusCode, body)
		return wanted.MatchString(page)
	})
	return page
}

func (r pushRig) addMany(count, attempts int, kind string) (ids []string) {
	for range count {
		added, err := r.client.Add(r.t.Context(), "q", switchyard.Task{Kind: kind, MaxAttempts: attempts, KeepCompleted: time.Hour})
		require.NoError(r.t, err)
		ids = append(ids, added.ID)
	}
	return ids
}

// deaths waits until so many tasks have ended, and returns how many of them died.
func (r pushRig) deaths(tasks int) (dead int) {
	await.True(r.t, "all tasks have ended", func() bool {
		log := r.says("outcome")
		dead = strings.Count(log, `"outcome":"dead"`)
		return dead+strings.Count(log, `"outcome":"completed"`) == tasks
	})
	return dead
}

func TestPush_survivesADeployBehindNginx(t *testing.T) {
	for name, c := range map[string]struct {
		attempts, deaths int
		healthPath       string
	}{"probes": {2, 0, ""}, "health checks": {1, 2 + 4, "/up"}} {
		t.Run(name, func(t *testing.T) {
			address := ports.Address(t)
			metrics := ports.Address(t)
			r := startPush(t, startNginx(t, address), "--concurrency=4", "--metrics-listen", metrics, "--url-health-path", c.healthPath)
			r.addMany(100, c.attempts, "text")
			awaitPage(t, "http://"+metrics+"/metrics", `(?s)deferred_total \d\d.*code="502".*url_up\S+ 0`)
			awaitPage(t, "http://"+metrics+"/readyz", "^503 all URLs")
			awaitPage(t, "http://"+metrics+"/healthz", "^200")

			l, err := net.Listen("tcp", address)
			require.NoError(t, err)
			app := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}}
			app.Start()
			defer app.Close()
			assert.LessOrEqual(t, r.deaths(100), c.deaths)
			awaitPage(t, "http://"+metrics+"/readyz", "^200")
		})
	}
}

func TestPush_avoidsAURLWithoutTheRoute(t *testing.T) {
	r := startPush(t, servePush(t, http.NotFound), "--url", servePush(t, pushApp), "--concurrency=4")
	r.addMany(200, 1, "text")
	assert.Less(t, r.deaths(200), 15)
}

func TestPush_goodTasksPassARunOfBadOnes(t *testing.T) {
	r := startPush(t, servePush(t, pushApp), "--concurrency=4")
	r.addMany(200, 3, "lost")
	for _, id := range r.addMany(20, 3, "text") {
		r.reaches(id, switchyard.TaskCompleted)
	}
}

func TestPush_exportsTheMetricsOfTheManualAndTheAlerts(t *testing.T) {
	address := ports.Address(t)
	r := startPush(t, servePush(t, pushApp)+"/hunter2?hunter3", "--metrics-listen", address)
	r.add(switchyard.Task{Kind: "text"})
	page := awaitPage(t, "http://"+address+"/metrics", `code="200"`)
	assert.NotContains(t, page, "hunter")
	var exported []string
	for _, match := range regexp.MustCompile(`# TYPE (switchyard_\w+)`).FindAllStringSubmatch(page, -1) {
		exported = append(exported, match[1])
	}
	namedIn := func(path string) []string {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		return regexp.MustCompile(`switchyard_push_\w+`).FindAllString(string(text), -1)
	}
	assert.Subset(t, exported, namedIn("../../deploy/prometheus/alerts.yaml"))
	assert.ElementsMatch(t, exported, namedIn("../../docs/monitoring.md"))
}

func TestPush_ignoresAHealthPathThatHasNeverWorked(t *testing.T) {
	url := servePush(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			http.NotFound(w, r)
			return
		}
		pushApp(w, r)
	})
	r := startPush(t, url, "--url-health-path=/up")
	r.says("seems to be wrong")
	r.addMany(10, 3, "lost")
	r.says("is failing")
	r.reaches(r.addMany(1, 3, "text")[0], switchyard.TaskCompleted)
}

func TestPush_tasksThatItCouldNotSendHaveNotStarted(t *testing.T) {
	s := switchyardtest.Start(t)
	_, err := s.Client.Queues().Create(t.Context(), "q", switchyard.QueueConfig{Ordered: true})
	require.NoError(t, err)
	r := pushRig{t: t, client: s.Client}
	unique := switchyard.Task{Kind: "text", Key: "u", Unique: switchyard.KeepFirstUntilStarted("v")}
	first := r.add(unique)
	var ordered []string
	for range 3 {
		ordered = append(ordered, r.add(switchyard.Task{Kind: "text", Key: "k"}))
		r.add(switchyard.Task{Kind: "stale", Key: "k", TTL: time.Hour})
	}
	r.add(switchyard.Task{Kind: "stale", TTL: time.Hour})
	metrics := ports.Address(t)
	r = startPushAt(t, s, "http://"+ports.Address(t), "--concurrency=4", "--tasks-per-key=4", "--metrics-listen", metrics)
	awaitPage(t, "http://"+metrics+"/metrics", `deferred_total ([6-9]|\d\d)`)
	_, err = s.Client.Queues().Pause(t.Context(), "q")
	require.NoError(t, err)
	await.True(t, "no task is leased", func() bool {
		resp, err := s.Client.QueueService().DescribeQueue(t.Context(), &v1.DescribeQueueRequest{Queue: "q"})
		return err == nil && resp.GetCounts().GetLeased() == 0
	})
	require.NoError(t, r.worker.Signal(os.Interrupt))
	_, err = r.worker.Wait()
	require.NoError(t, err)

	require.Equal(t, first, r.add(unique))
	s.Advance(t, 2*time.Hour)
	_, err = s.Client.Queues().Resume(t.Context(), "q")
	require.NoError(t, err)
	var ran []string
	for _, run := range s.Drain(t, switchyard.HandlerFunc(func(context.Context, *switchyard.Job) error { return nil })) {
		if run.ID != first {
			ran = append(ran, run.ID)
		}
	}
	require.Equal(t, ordered, ran)
}
