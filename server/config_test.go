package server

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func load(t *testing.T, text string, environ ...string) (Config, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "switchyard.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return LoadConfig(path, environ)
}

func TestLoadConfig_fileAndEnvironmentOverrideDefaults(t *testing.T) {
	c, err := load(t, `
# a comment
listen: 127.0.0.1:9000
memory: true
sync_interval: 5ms
log: {level: debug}
limits:
  payload_bytes: 2_000_000
  poll_wait: 30s
`, "SWITCHYARD_LISTEN=127.0.0.1:9001", "SWITCHYARD_LIMITS_BATCH_ITEMS=5", "SWITCHYARD_LOG_FORMAT=json",
		"SWITCHYARD_PPROF=true", "SWITCHYARD_SHUTDOWN_TIMEOUT=1m", "SWITCHYARD_ROLES=storage, matching,frontend",
		"SWITCHYARD_ADDRESS=belongs to the client", "HOME=/")
	if err != nil {
		t.Fatal(err)
	}
	want := DefaultConfig()
	want.Listen, want.Memory, want.SyncInterval, want.Pprof = "127.0.0.1:9001", true, 5*time.Millisecond, true
	want.Log = LogConfig{Level: "debug", Format: "json"}
	want.Limits.PayloadBytes, want.Limits.PollWait, want.Limits.BatchItems = 2_000_000, 30*time.Second, 5
	want.ShutdownTimeout, want.Roles = time.Minute, []string{"storage", "matching", "frontend"}
	if !reflect.DeepEqual(c, want) {
		t.Errorf("got  %+v\nwant %+v", c, want)
	}
}

func TestLoadConfig_readsValuesAsPeopleTypeThem(t *testing.T) {
	want := DefaultConfig()
	want.Log.Level, want.Pprof, want.Matching.IdleTime = "warn", true, 24*time.Hour
	want.Limits.PayloadBytes, want.Limits.BatchItems, want.Storage.MinFreeBytes = 4096, 100, 1e9
	want.Matching.Spread.Start, want.Matching.Spread.End = "2030-01-02T09:00:00Z", "2030-01-02T11:00:00+01:00"
	var file string
	var environ []string
	for name, value := range map[string]string{
		"log.level": "WARN", "pprof": "yes", "matching.idle_time": "1d", "roles": "Frontend, matching,storage",
		"limits.payload_bytes": "4KiB", "limits.batch_items": "0100", "storage.min_free_bytes": "1 GB",
		"matching.spread.start": "2030-01-02 09:00 UTC", "matching.spread.end": "2030-01-02 11:00+0100",
	} {
		file += name + ": " + value + "\r\n"
		environ = append(environ, envPrefix+strings.ToUpper(strings.ReplaceAll(name, ".", "_"))+"="+value+"\r")
	}
	c, err := load(t, file)
	require.NoError(t, err)
	require.Equal(t, want, c)
	c, err = load(t, "", environ...)
	require.NoError(t, err)
	require.Equal(t, want, c)
}

func TestLoadConfig_expandsTheHomeDirectoryUnlessDataLiesInALiteralOne(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", "/home/ann")
	const text = "data_dir: ~/data\ntls: {cert: ~/a.pem, key: ~/a-key.pem}\naccess.oidc: {issuer: https://example.com, audience: a, ca: ~/ca.pem}\n" +
		"access.rules: [{claim: sub, value: ann, can: Read, namespace: shop}]"
	c, err := load(t, text)
	require.NoError(t, err)
	require.Equal(t, []string{"/home/ann/data", "/home/ann/a.pem", "/home/ann/ca.pem"}, []string{c.DataDir, c.TLS.Cert, c.Access.OIDC.CA})
	require.Empty(t, c.Warnings(nil))

	require.NoError(t, os.MkdirAll("~/data/raft", 0o700))
	c, err = load(t, text)
	require.NoError(t, err)
	require.Equal(t, "~/data", c.DataDir)
	require.Len(t, c.Warnings(nil), 1)
	require.Contains(t, c.Warnings(nil)[0], "data_dir is ~/data in the working directory")
}

func TestLoadConfig_keepsDataInADirectoryThatIsNamedAfterAVariable(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", "/home/ann")
	c, err := load(t, "data_dir: ${HOME}/data")
	require.NoError(t, err)
	require.Equal(t, "/home/ann/data", c.DataDir)
	_, err = load(t, "data_dir: $STATE/data")
	require.ErrorContains(t, err, "data_dir: $STATE is not expanded")

	for _, dir := range []string{"${HOME}/data", "$STATE/data"} {
		require.NoError(t, os.MkdirAll(dir+"/raft", 0o700))
		c, err = load(t, "data_dir: "+dir)
		require.NoError(t, err)
		require.Equal(t, dir, c.DataDir)
		require.Contains(t, c.Warnings(nil)[0], "data_dir is "+dir+" in the working directory")
		c.DataDir = "./" + dir
		require.Empty(t, c.Warnings(nil))
	}
}

func TestLoadConfig_refusesABareTildeUnlessTheDefaultHoldsData(t *testing.T) {
	t.Chdir(t.TempDir())
	_, err := load(t, "data_dir: ~")
	require.ErrorContains(t, err, "YAML reads as no value")
	_, err = load(t, "data_dir: ~", "SWITCHYARD_DATA_DIR=data")
	require.NoError(t, err)
	_, err = load(t, "data_dir: ~\nmemory: true\ntls.cert: ~")
	require.NoError(t, err)

	require.NoError(t, os.MkdirAll("switchyard-data/raft", 0o700))
	c, err := load(t, "data_dir: ~")
	require.NoError(t, err)
	require.Equal(t, DefaultConfig().DataDir, c.DataDir)
	require.Contains(t, c.Warnings(nil)[0], "the data is in ./switchyard-data")
}

func TestWarnings_nameWhatIsIgnoredOrInvisible(t *testing.T) {
	c := DefaultConfig()
	c.Cluster.Secret = "secret\n"
	require.Equal(t, []string{
		"cluster.secret begins or ends with a space or a line break, which counts as a part of its value",
		"SWITCHYARD_AUTOCREATE_QUEUES is not a setting, so it is ignored; did you mean SWITCHYARD_AUTO_CREATE_QUEUES?",
		"SWITCHYARD_COLOUR is not a setting, so it is ignored",
	}, c.Warnings([]string{
		"SWITCHYARD_AUTOCREATE_QUEUES=false", "SWITCHYARD_COLOUR=red", "SWITCHYARD_LOG_LEVEL=warn", "SWITCHYARD_API_KEY=k",
		"SWITCHYARD_SERVICE_HOST=10.0.0.1", "SWITCHYARD_ADMIN_PORT_7481_TCP=x", "HOME=/",
	}))
}

func FuzzConfigFile(f *testing.F) {
	f.Add("log.level: WARN\nroles: a, b\nlimits: &l {payload_bytes: 4KiB}\nstorage: *l")
	f.Add("access: {rules: &r [{can: *r}, null]}")
	f.Fuzz(func(t *testing.T, text string) {
		once, twice := DefaultConfig(), DefaultConfig()
		if once.parse(text) == nil {
			require.NoError(t, errors.Join(twice.parse(text), twice.parse(text)))
			require.Equal(t, once, twice)
		}
	})
}

func TestLoadConfig_emptyIsTheDefault(t *testing.T) {
	want := DefaultConfig()
	want.fitMemory(MemoryLimit())
	for _, text := range []string{"", "# nothing\n", "---\n", "log:\n"} {
		c, err := load(t, text)
		if err != nil || !reflect.DeepEqual(c, want) {
			t.Errorf("%q: %v", text, err)
		}
	}
	if c, err := LoadConfig("", nil); err != nil || !reflect.DeepEqual(c, want) {
		t.Errorf("no file: %v", err)
	}
}

func TestLoadConfig_errorsNameTheSetting(t *testing.T) {
	for _, c := range []struct {
		text  string
		env   []string
		parts []string
	}{
		{"lisen: x", nil, []string{"line 1", `unknown setting "lisen"`, `did you mean "listen"`}},
		{"limits:\n  payload_byte: 3", nil, []string{"line 2", `"limits.payload_byte"`, `"limits.payload_bytes"`}},
		{"payload_bytes: 3", nil, []string{`did you mean "limits.payload_bytes"`}},
		{"zzzzzzzzzzzz: 3", nil, []string{`unknown setting "zzzzzzzzzzzz"`}},
		{"bucket_count: many", nil, []string{"line 1", "many"}},
		{"log: debug", nil, []string{"line 1", "log must contain settings"}},
		{"- a", nil, []string{"line 1", "expected settings"}},
		{"a: b\n---\nc: d", nil, []string{"more than one"}},
		{"listen: [", nil, []string{"line 1"}},
		{"listen: x", nil, []string{"listen", "host:port"}},
		{"admin: {listen: x}", nil, []string{"admin.listen", "host:port"}},
		{"{node: {name: n}, cluster: {id: c, tls: {cert: a, key: b, ca: c}}}", nil, []string{"cluster.secret", "allow_insecure"}},
		{"{node: {name: n}, cluster: {id: c, gossip: '10.0.0.1:1'}}", nil, []string{"cluster.secret", "allow_insecure"}},
		{"{node: {name: n}, cluster: {id: c, listen: '10.0.0.1:1'}}", nil, []string{"cluster.tls", "allow_insecure"}},
		{"access: {rules: [{certificate: a, queue: q}]}", nil, []string{`unknown setting "access.rules.queue"`}},
		{"", []string{"SWITCHYARD_ACCESS_RULES=[{certificate: a, can: [add]}]"}, []string{"rule 1", "tls.ca"}},
		{"access: {oidc: {issuer: 'http://example.com', audience: a}}", nil, []string{"access.oidc.issuer", "https"}},
		{"access: {oidc: {issuer: 'https://example.com'}}", nil, []string{"access.oidc.audience"}},
		{"bucket_count: 0", nil, []string{"bucket_count", "between"}},
		{"durability: maybe", nil, []string{"durability", "fsync"}},
		{"roles: [storage]", nil, []string{"roles", "frontend"}},
		{"roles: [boss]", nil, []string{"roles", "boss"}},
		{"data_dir: ''", nil, []string{"data_dir"}},
		{"log: {level: loud}", nil, []string{"log.level", "loud"}},
		{"log: {format: xml}", nil, []string{"log.format", "xml"}},
		{"limits: {poll_wait: -1s}", nil, []string{"limits.poll_wait"}},
		{"storage: {memtable_bytes: 1}", nil, []string{"storage.memtable_bytes"}},
		{"", []string{"SWITCHYARD_MEMORY=perhaps"}, []string{"SWITCHYARD_MEMORY", "true or false"}},
		{"", []string{"SWITCHYARD_SYNC_INTERVAL=5"}, []string{"SWITCHYARD_SYNC_INTERVAL", "duration"}},
		{"", []string{"SWITCHYARD_BUCKET_COUNT=1.5"}, []string{"SWITCHYARD_BUCKET_COUNT", "whole number"}},
		{"limits: {payload_bytes: 1.5}", nil, []string{"limits.payload_bytes must be a size"}},
		{"bucket_count: 4KiB", nil, []string{"bucket_count must be a whole number"}},
		{"\nshutdown_timeout: 90", nil, []string{"line 2: shutdown_timeout must be a duration", "needs a unit"}},
		{"log: {level: warn}\nlog.level: info", nil, []string{"line 2: log.level is already set in line 1"}},
		{"listen: [a]", nil, []string{"listen must be a single value"}},
		{"log:\n\tlevel: warn", nil, []string{"line 2 is indented with a tab"}},
		{"matching.spread: {start: 2030-01-02 09:00}", nil, []string{"matching.spread.start", "no zone"}},
	} {
		_, err := load(t, c.text, c.env...)
		if err == nil {
			t.Errorf("%q %v: no error", c.text, c.env)
			continue
		}
		for _, part := range c.parts {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("%q %v: %q is missing in: %v", c.text, c.env, part, err)
			}
		}
	}
	if _, err := LoadConfig(filepath.Join(t.TempDir(), "none.yaml"), nil); err == nil || !strings.Contains(err.Error(), "none.yaml") {
		t.Errorf("missing file: %v", err)
	}
}

func TestSettings_everyOneCanBeSetFromTheEnvironment(t *testing.T) {
	for _, s := range Settings() {
		c := DefaultConfig()
		text := strings.Trim(s.Default, "[]")
		if err := c.override([]string{s.Env + "=" + text}); err != nil {
			t.Errorf("%s: %v", s.Name, err)
		}
		if !reflect.DeepEqual(c, DefaultConfig()) {
			t.Errorf("%s=%s changed the default", s.Env, text)
		}
	}
}

func TestNewLogger_formats(t *testing.T) {
	for format, want := range map[string]string{"text": "msg=hello", "json": `"msg":"hello"`} {
		var b strings.Builder
		c := DefaultConfig()
		c.Log = LogConfig{Level: "warn", Format: format}
		logger, err := c.NewLogger(&b)
		if err != nil {
			t.Fatal(err)
		}
		logger.Info("quiet")
		logger.Warn("hello")
		if !strings.Contains(b.String(), want) || strings.Contains(b.String(), "quiet") {
			t.Errorf("%s: %s", format, b.String())
		}
	}
}
