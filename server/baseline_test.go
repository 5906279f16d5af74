package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/test/baseline"
)

func TestBaseline_settings(t *testing.T) {
	lines := baseline.Keys("yaml", "", reflect.TypeFor[Config]())
	for _, s := range Settings() {
		lines = append(lines, s.Name+" is also "+s.Env)
	}
	baseline.Check(t, "settings", lines)
}

func TestBaseline_reasons(t *testing.T) {
	var lines []string
	for _, r := range reason.All() {
		e := reason.From(reason.New(reason.Code(r), r, nil, ""))
		lines = append(lines, fmt.Sprintf("%s has code %v and HTTP status %d", r, e.Code(), httpStatus(e)))
	}
	baseline.Check(t, "reasons", lines)
}

// `buf breaking` guards the messages. This checks that the methods are served.
func TestBaseline_grpcMethods(t *testing.T) {
	var lines []string
	for service, info := range startSmall(t, func(*Config) {}).grpc.GetServiceInfo() {
		for _, m := range info.Methods {
			lines = append(lines, service+"/"+m.Name)
		}
	}
	baseline.Check(t, "grpc", lines)
}

// schema is the part of a schema of OpenAPI that programs depend on.
type schema struct {
	Ref                  string `json:"$ref"`
	Type                 any
	Format               string
	Enum                 []string
	Items                *schema
	Properties           map[string]*schema
	AdditionalProperties json.RawMessage
}

func (s *schema) describe(path string) []string {
	kind := s.Ref[strings.LastIndexByte(s.Ref, '/')+1:]
	if kind == "" && s.Type != nil {
		kind = fmt.Sprint(s.Type, " ", s.Format)
	}
	lines := []string{strings.TrimSpace(path + " " + kind)}
	for _, name := range s.Enum {
		lines = append(lines, path+" can be "+name)
	}
	if s.Items != nil {
		lines = append(lines, s.Items.describe(path+"[]")...)
	}
	for name, field := range s.Properties {
		lines = append(lines, field.describe(path+"."+name)...)
	}
	if values := new(schema); json.Unmarshal(s.AdditionalProperties, values) == nil {
		lines = append(lines, values.describe(path+".*")...)
	}
	return lines
}

// serves reports whether a node has a route, whatever it thinks of the request.
func serves(t *testing.T, s *Server, method, path string) bool {
	// A body that is not JSON keeps the call from doing anything, or waiting.
	status, body := do(t, s, method, path, "?")
	return status != http.StatusNotFound && status != http.StatusMethodNotAllowed && !strings.Contains(body, reason.UnknownMethod)
}

func TestBaseline_http(t *testing.T) {
	s := startSmall(t, func(c *Config) { c.Pprof = true })
	type body struct {
		Content map[string]struct{ Schema schema }
	}
	var document struct {
		Paths map[string]map[string]struct {
			Parameters []struct {
				Name, In string
				Schema   schema
			}
			RequestBody body
			Responses   map[string]body
		}
		Components struct{ Schemas map[string]*schema }
	}
	_, text := get(t, s, "/openapi.json")
	require.NoError(t, json.Unmarshal([]byte(text), &document))

	lines := baseline.Keys("json", "error", reflect.TypeFor[errorBody]())
	for name, schema := range document.Components.Schemas {
		lines = append(lines, schema.describe(name)...)
	}
	for path, operations := range document.Paths {
		for method, o := range operations {
			method = strings.ToUpper(method)
			if !serves(t, s, method, strings.NewReplacer("{", "", "}", "").Replace(path)) {
				t.Errorf("%s %s is in /openapi.json, but is not served", method, path)
				continue
			}
			route := method + " " + path
			for _, p := range o.Parameters {
				if p.In != "path" {
					lines = append(lines, p.Schema.describe(route+" ?"+p.Name)...)
				}
			}
			for name, b := range map[string]body{"request": o.RequestBody, "response": o.Responses["200"]} {
				for _, c := range b.Content {
					lines = append(lines, c.Schema.describe(route+" "+name)...)
				}
			}
		}
	}

	// A ServeMux does not list its routes, so all paths in the source and in the document are tried.
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	files = append(files, "../api/switchyard.swagger.json")
	for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, m := range regexp.MustCompile(`"(?:GET )?(/[a-z][\w./-]*)"`).FindAllStringSubmatch(string(text), -1) {
			if status, _ := get(t, s, m[1]); status == http.StatusOK || status == http.StatusServiceUnavailable {
				lines = append(lines, "GET "+m[1])
			}
		}
	}
	baseline.Check(t, "http", lines)
}

// The types of these metrics are in the baseline of package internal/test/baseline/source.
func TestBaseline_metrics(t *testing.T) { baseline.Check(t, "metrics", describedMetrics(t)) }

// describedMetrics returns the metrics and labels of a single node and of a member, including those without a series.
func describedMetrics(t *testing.T) []string {
	dir := t.TempDir()
	write := func(name string, data []byte) string {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
		return filepath.Join(dir, name)
	}
	pair, err := certs.NewAuthority("node", time.Now(), time.Hour)
	require.NoError(t, err)
	single := startSmall(t, func(c *Config) { c.TLS.Cert, c.TLS.Key = write("cert", pair.Cert), write("key", pair.Key) })
	cluster := newTestCluster(t)
	member := cluster.add("n1", "s1", allRoles...)
	cluster.bootstrap(member)

	var lines []string
	for where, s := range map[string]*Server{"node": single, "cluster": member.Server} {
		for _, line := range baseline.Metrics(s.registry.(prometheus.Collector)) {
			lines = append(lines, where+" "+line)
		}
	}
	return lines
}
