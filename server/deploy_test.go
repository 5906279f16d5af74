package server

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

type ruleFile struct{ Groups []ruleGroup }

type ruleGroup struct {
	Name  string
	Rules []rule
}

type rule struct{ Alert, Expr string }

func deployed(t *testing.T, name string) []byte {
	text, err := os.ReadFile(filepath.Join("..", "deploy", name))
	require.NoError(t, err)
	return text
}

func alertRules(t *testing.T) (rules []rule) {
	var file ruleFile
	require.NoError(t, yaml.Unmarshal(deployed(t, "prometheus/alerts.yaml"), &file))
	for _, g := range file.Groups {
		rules = append(rules, g.Rules...)
	}
	require.NotEmpty(t, rules)
	return rules
}

// dashboardQueries returns the queries of the dashboard's panels and variables, as Prometheus gets them.
func dashboardQueries(t *testing.T) (queries []rule) {
	var dashboard struct {
		Panels     []struct{ Targets []struct{ Expr string } }
		Templating struct{ List []struct{ Query string } }
	}
	require.NoError(t, json.Unmarshal(deployed(t, "grafana/switchyard.json"), &dashboard))
	add := func(expr string) {
		queries = append(queries, rule{fmt.Sprint("Query", len(queries)), strings.ReplaceAll(expr, "$__rate_interval", "1m")})
	}
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			add(target.Expr)
		}
	}
	for _, v := range dashboard.Templating.List {
		if m := regexp.MustCompile(`^label_values\((.*), \w+\)$`).FindStringSubmatch(v.Query); m != nil {
			add(m[1])
		}
	}
	require.NotEmpty(t, queries)
	return queries
}

// exported returns the metrics of a node: for each name its labels, and for each label the values that it has now. Some
// metrics have series only in trouble, so the names also come from what the node's collectors declare.
func exported(t *testing.T, s *Server) map[string]map[string][]string {
	all := map[string]map[string][]string{}
	note := func(name, label string, values ...string) {
		if all[name] == nil {
			all[name] = map[string][]string{"job": nil}
		}
		all[name][label] = append(all[name][label], values...)
	}
	descs := make(chan *prometheus.Desc)
	go func() { s.registry.(*prometheus.Registry).Describe(descs); close(descs) }()
	declared := regexp.MustCompile(`fqName: "(\w+)".*variableLabels: \{(.*)\}\}`)
	for d := range descs {
		m := declared.FindStringSubmatch(d.String())
		for label := range strings.SplitSeq(m[2], ",") {
			note(m[1], label)
		}
	}
	_, body := get(t, s, "/metrics")
	for _, series := range regexp.MustCompile(`(?m)^(\w+)(\{.*\})? `).FindAllStringSubmatch(body, -1) {
		note(series[1], "job")
		for _, m := range matcher.FindAllStringSubmatch(series[2], -1) {
			note(series[1], m[1], m[2])
		}
	}
	return all
}

var (
	selector = regexp.MustCompile(`((?:switchyard|process|go)_\w+)(\{[^}]*\})?`)
	matcher  = regexp.MustCompile(`(\w+)(?:=~|!=|=)"([^"]*)"`)
	grouping = regexp.MustCompile(`\b(?:by|on) \(([^)]*)\)`)
)

func TestDeploy_usesOnlyWhatANodeExports(t *testing.T) {
	c := newTestCluster(t)
	node := c.add("n1", "s1", allRoles...)
	c.bootstrap(node)
	// The queue gets a task in each state that the files name, and a schedule.
	conn := connect(t, node.Server)
	tasks, schedules := v1.NewTaskServiceClient(conn), v1.NewScheduleServiceClient(conn)
	for range 3 {
		_, err := tasks.AddTasks(shortly(t), someTask("x"))
		require.NoError(t, err)
	}
	var token []byte
	for leased := 0; leased < 2; {
		polled, err := tasks.PollTasks(shortly(t), &v1.PollTasksRequest{Queue: "q", LeaseTime: durationpb.New(time.Hour)})
		require.NoError(t, err)
		for _, task := range polled.GetTasks() {
			token, leased = task.GetLeaseToken(), leased+1
		}
	}
	_, err := tasks.FailTasks(shortly(t), &v1.FailTasksRequest{Queue: "q", Failures: []*v1.FailTasksRequest_Failure{{LeaseToken: token, NotRetryable: true}}})
	require.NoError(t, err)
	_, err = schedules.PutSchedule(shortly(t), &v1.PutScheduleRequest{Queue: "q", Name: "s", Spec: &v1.ScheduleSpec{
		Every: durationpb.New(time.Second), Task: &v1.TaskSpec{Kind: "k"},
	}})
	require.NoError(t, err)
	// One limit is in use, and another is deleted under its queue.
	queues := v1.NewQueueServiceClient(conn)
	for _, name := range []string{"used", "gone"} {
		config := &v1.LimitConfig{Breaker: true, Rates: []*v1.LimitRate{{Name: "requests", Amount: 100, Per: durationpb.New(time.Second)}}}
		_, err = queues.PutLimit(shortly(t), &v1.PutLimitRequest{Name: name, Config: config})
		require.NoError(t, err)
	}
	_, err = queues.CreateQueue(shortly(t), &v1.CreateQueueRequest{Queue: "limited", Config: &v1.QueueConfig{Limit: new("gone")}})
	require.NoError(t, err)
	_, err = queues.DeleteLimit(shortly(t), &v1.DeleteLimitRequest{Name: "gone", Force: true})
	require.NoError(t, err)
	_, err = tasks.AddTasks(shortly(t), &v1.AddTasksRequest{Queue: "limited", Tasks: []*v1.TaskSpec{{Kind: "k"}}})
	require.NoError(t, err)
	var metrics map[string]map[string][]string
	await.True(t, "the tasks are counted and the schedule has fired", func() bool {
		_, _ = queues.GetLimit(shortly(t), &v1.GetLimitRequest{Name: "used"}) // This keeps it in memory.
		metrics = exported(t, node.Server)
		return metrics["switchyard_matching_limit_missing"] != nil && slices.Contains(metrics["switchyard_matching_tasks"]["state"], "dead") && len(metrics["switchyard_matching_schedule_events_total"]["event"]) > 0
	})

	for _, r := range append(alertRules(t), dashboardQueries(t)...) {
		if strings.HasPrefix(r.Expr, postgresMetric) {
			continue
		}
		labels := []string{"instance"}
		for _, s := range selector.FindAllStringSubmatch(r.Expr, -1) {
			if strings.HasPrefix(s[1], "switchyard_outbox_") { // A relay's metrics are checked in cmd/switchyard.
				require.Empty(t, s[2], "nothing checks the labels in %s", r.Expr)
				labels = append(labels, "job")
				continue
			}
			if strings.HasPrefix(s[1], "switchyard_push_") { // So are those of a push worker.
				require.Empty(t, s[2], "nothing checks the labels in %s", r.Expr)
				labels = append(labels, "job", "url")
				continue
			}
			has := metrics[s[1]]
			require.NotNil(t, has, "no metric %s, in %s", s[1], r.Expr)
			labels = slices.AppendSeq(labels, maps.Keys(has))
			for _, m := range matcher.FindAllStringSubmatch(s[2], -1) {
				require.Contains(t, has, m[1], r.Expr)
				for value := range strings.SplitSeq(m[2], "|") {
					if m[1] == "code" {
						require.Contains(t, codeNames(), value, r.Expr)
					} else if !strings.HasPrefix(value, "$") {
						require.Contains(t, has[m[1]], value, r.Expr)
					}
				}
			}
		}
		for _, g := range grouping.FindAllStringSubmatch(r.Expr, -1) {
			require.Subset(t, labels, strings.Split(g[1], ", "), r.Expr)
		}
	}
}

const postgresMetric = "switchyard_postgres_"

func TestDeploy_andTheManualHaveTheMetricsOfANodeOnPostgres(t *testing.T) {
	url := pgtest.New(t).URL()
	s, stop := startReal(t, func(c *Config) { c.Postgres.URL, c.BucketCount = url, 10 })
	defer stop()
	metrics := exported(t, s)
	for _, r := range alertRules(t) {
		if strings.HasPrefix(r.Expr, postgresMetric) {
			require.Contains(t, metrics, selector.FindString(r.Expr))
		}
	}
	for name := range metrics {
		if strings.HasPrefix(name, postgresMetric) {
			require.Contains(t, page(t, "monitoring.md"), "`"+name+"`")
		}
	}
}

func codeNames() (names []string) {
	for c := range codes.Unauthenticated + 1 {
		names = append(names, c.String())
	}
	return names
}

func TestDeploy_everyAlertIsTestedAndExplained(t *testing.T) {
	tests, docs := string(deployed(t, "prometheus/alerts_test.yaml")), page(t, "monitoring.md")
	for _, r := range alertRules(t) {
		require.True(t, strings.Contains(tests, r.Alert), "%s has no test", r.Alert)
		require.True(t, strings.Contains(docs, "`"+r.Alert+"`"), "%s is not in docs/monitoring.md", r.Alert)
	}
}

func TestDeploy_passesPromtool(t *testing.T) {
	tier.Declare(t, tier.CI)
	if _, err := exec.LookPath("promtool"); err != nil {
		tier.Missing(t, err)
	}
	// Promtool gets copies, so that the go command sees the files being read and repeats the test when they change.
	dir := t.TempDir()
	for _, name := range []string{"prometheus.yaml", "alerts.yaml", "alerts_test.yaml"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), deployed(t, "prometheus/"+name), 0o600))
	}
	// As rules, the queries of the dashboard pass through Prometheus' parser too.
	queries, err := yaml.Marshal(ruleFile{[]ruleGroup{{"dashboard", dashboardQueries(t)}}})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "dashboard.yaml"), queries, 0o600))
	for _, args := range []string{"check config prometheus.yaml", "check rules dashboard.yaml", "test rules alerts_test.yaml"} {
		cmd := exec.CommandContext(t.Context(), "promtool", strings.Fields(args)...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "promtool %s\n%s", args, out)
	}
}
