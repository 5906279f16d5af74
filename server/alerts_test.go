package server

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

const hookKey = "a key with thirty-two bytes in it"

// hooks is a receiver that checks signatures.
type hooks struct {
	*httptest.Server
	mu     sync.Mutex
	heard  []string // such as "firing disk_low n1"
	bodies string
}

func newHooks(t *testing.T) *hooks {
	h := &hooks{}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /json/SECRET", h.serveJSON)
	mux.HandleFunc("GET /beat/SECRET", func(http.ResponseWriter, *http.Request) {})
	mux.Handle("POST /moved/SECRET", http.RedirectHandler("/elsewhere", http.StatusTemporaryRedirect))
	mux.HandleFunc("/elsewhere", func(http.ResponseWriter, *http.Request) { t.Error("a redirect was followed") })
	mux.HandleFunc("POST /slow/SECRET", func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	})
	h.Server = httptest.NewServer(mux)
	t.Cleanup(h.Close)
	return h
}

func (h *hooks) serveJSON(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	mac := hmac.New(sha256.New, []byte(hookKey))
	fmt.Fprintf(mac, "%s.%s.%s", r.Header.Get("Webhook-Id"), r.Header.Get("Webhook-Timestamp"), body)
	var message struct {
		Data struct {
			Alerts []struct{ Status, Problem, Node, Queue string }
		}
	}
	if r.Header.Get("Webhook-Signature") != "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)) || json.Unmarshal(body, &message) != nil {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.bodies += string(body)
	for _, a := range message.Data.Alerts {
		h.heard = append(h.heard, a.Status+" "+a.Problem+" "+a.Node+a.Queue)
	}
}

func (h *hooks) configure(c *Config) {
	c.Alerts.WebhookURLs = []string{h.URL + "/json/SECRET"}
	c.Alerts.WebhookSecret = "whsec_" + base64.StdEncoding.EncodeToString([]byte(hookKey))
	c.Alerts.After = time.Second
}

func (h *hooks) await(t *testing.T, alert string) {
	t.Helper()
	require.NoError(t, await.Poll(t.Context(), 3*time.Minute, 100*time.Millisecond, func() error {
		h.mu.Lock()
		defer h.mu.Unlock()
		if !slices.Contains(h.heard, alert) {
			return fmt.Errorf("no %q among %q", alert, h.heard)
		}
		return nil
	}))
}

func TestAlerts_aTestSaysWhatHappenedAndShowsNoSecret(t *testing.T) {
	h := newHooks(t)
	s := startSmall(t, func(c *Config) {})
	operators := v1.NewClusterServiceClient(connect(t, s))
	next := s.config
	h.configure(&next)
	next.Alerts.SlackURLs = []string{h.URL + "/moved/SECRET", "http://user:SECRET@" + ports.Address(t) + "/SECRET"}
	next.Alerts.HeartbeatURL = h.URL + "/beat/SECRET"
	s.SetConfigSource(func() (Config, error) { return next, nil })
	changes, err := s.Reload()
	require.NoError(t, err)

	resp, err := operators.TestAlerts(shortly(t), &v1.TestAlertsRequest{})
	require.NoError(t, err)
	var results []string
	for _, r := range resp.GetReceivers() {
		results = append(results, fmt.Sprint(r.GetName(), " ", r.GetStatus(), " ", r.GetError() == ""))
	}
	require.Equal(t, []string{"slack_urls[0] 307 false", "slack_urls[1] 0 false", "webhook_urls[0] 200 true", "heartbeat_url 200 true"}, results)

	_, facts := get(t, s, doctor.NodePath)
	_, metrics := get(t, s, "/metrics")
	next.Alerts.SlackURLs = []string{"hooks.slack.com/SECRET"}
	_, err = s.Reload()
	require.ErrorContains(t, err, "alerts.slack_urls[0]")
	for _, shown := range []string{fmt.Sprint(changes), resp.String(), facts, metrics, err.Error()} {
		require.NotContains(t, shown, "SECRET")
		require.NotContains(t, shown, "whsec_")
	}
}

func TestAlerts_refuseSettingsThatCannotWork(t *testing.T) {
	for want, variable := range map[string]string{
		"needs alerts.webhook_secret": "WEBHOOK_URLS=https://example.test/",
		"a secret is whsec_":          "WEBHOOK_SECRET=hunter2",
		"alerts.heartbeat_url":        "HEARTBEAT_URL=ftp://example.test",
		"the same URL":                "SLACK_URLS=https://example.test/a,https://example.test/a",
		"matches no problem":          "IGNORE=backup",
		"alerts.after":                "AFTER=1ms",
	} {
		_, err := LoadConfig("", []string{"SWITCHYARD_ALERTS_" + variable})
		require.ErrorContains(t, err, want)
	}
}

func TestAlerts_tellOfAQueueWithoutWorkersDespiteASlowReceiver(t *testing.T) {
	tier.Declare(t, tier.CI)
	t.Parallel()
	h := newHooks(t)
	s := startSmall(t, func(c *Config) {
		h.configure(c)
		c.Alerts.SlackURLs = []string{h.URL + "/slow/SECRET"}
		c.Console.Shared = true
	})
	_, err := v1.NewTaskServiceClient(connect(t, s)).AddTasks(shortly(t), someTask("private"))
	require.NoError(t, err)
	h.await(t, "firing queue_no_workers q")
	h.mu.Lock()
	defer h.mu.Unlock()
	require.Contains(t, h.bodies, s.ConsoleURL()+"queue?ns=default")
	require.NotContains(t, h.bodies, "private")
}

func TestAlerts_andShardInfoTellOfANodeThatNobodyCanCall(t *testing.T) {
	tier.Declare(t, tier.CI)
	t.Parallel()
	h := newHooks(t)
	c := newTestCluster(t).with(h.configure)
	f := c.behindFirewall()
	a := c.add("a", "s1", allRoles...)
	deaf := c.add("deaf", "", RoleFrontend, RoleMatching)
	c.bootstrap(a)
	f.block(deaf)
	h.await(t, "firing node_unreachable deaf")
	awaitStoreAlert(t, a, doctor.CodeBrokenLink, "node deaf cannot be called by a")
	f.unblock()
	h.await(t, "resolved node_unreachable deaf")
}

func TestDescribeStore_isNotGreenWithANodeThatStaysUnready(t *testing.T) {
	tier.Declare(t, tier.CI)
	t.Parallel()
	c := newTestCluster(t)
	f := c.behindFirewall()
	a := c.add("a", "s1", allRoles...)
	c.add("b", "", RoleFrontend)
	c.bootstrap(a)
	f.block(a)
	awaitStoreAlert(t, a, doctor.CodeNodeNotReady, "node b is not ready")
}

func awaitStoreAlert(t *testing.T, at *testNode, code, text string) {
	t.Helper()
	await.True(t, text, func() bool {
		resp, _ := at.member.Cluster().DescribeStore(t.Context(), &v1.DescribeStoreRequest{})
		return resp.GetLevel() != "green" && slices.ContainsFunc(resp.GetAlerts(), func(a *v1.StoreAlert) bool {
			return a.GetCode() == code && strings.HasPrefix(a.GetText(), text)
		})
	})
}

// BenchmarkAlertFacts has what a round of alerts asks of a node and its store, whatever the number of queues is.
func BenchmarkAlertFacts(b *testing.B) {
	s, stop := startReal(b, nil)
	defer stop()
	n := watchedNode{s: s}
	for b.Loop() {
		n.Report(b.Context())
		_, err := n.DescribeStore(b.Context())
		require.NoError(b, err)
	}
	b.ReportMetric(100*b.Elapsed().Seconds()/float64(b.N)/10, "%core")
}
