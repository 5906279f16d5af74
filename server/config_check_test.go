package server

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/certs"
)

// checked returns the report on a file, for a machine that knows only these hosts.
func checked(t *testing.T, text string, now time.Time, environ ...string) ConfigReport {
	t.Helper()
	path := filepath.Join(t.TempDir(), "switchyard.yaml")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	hosts := map[string]string{"me": "127.0.1.1", "other": "192.0.2.2", "localhost": "127.0.0.1"}
	k := configCheck{now: now, lookUp: func(host string) ([]net.IP, error) {
		for _, text := range []string{host, hosts[host]} {
			if ip := net.ParseIP(text); ip != nil {
				return []net.IP{ip}, nil
			}
		}
		return nil, errors.New("no such host " + host)
	}}
	return k.run(t.Context(), path, environ)
}

// requireEach requires one entry for each fragment, and no others.
func requireEach(t *testing.T, got []string, fragments ...string) {
	t.Helper()
	all := strings.Join(got, "\n")
	for _, f := range fragments {
		require.Contains(t, all, f)
	}
	require.Len(t, got, len(fragments), all)
}

func TestCheckConfig_reportsEveryMistakeOnce(t *testing.T) {
	const cluster = "memory: true\nnode: {name: n}\ncluster:\n  id: c\n"
	for name, c := range map[string]struct {
		text, env string
		want      []string
	}{
		"none":     {"memory: true", "", nil},
		"not YAML": {"a: [", "", []string{"yaml"}},
		"a list":   {"- a", "", []string{"expected settings"}},
		"unreadable values and invalid ones": {
			"memory: true\nlisen: x\nbucket_count: many\nlog:\n  levl: 1\n  format: xml\ndurability: never\nmatching: {keys: 0, leases: 0}", "SWITCHYARD_PPROF=maybe",
			[]string{`line 2: unknown setting "lisen"`, "line 3: bucket_count", `line 5: unknown setting "log.levl"`, "SWITCHYARD_PPROF", "log.format", "durability", "matching.keys", "matching.leases"},
		},
		"settings that are valid only together": {
			"memory: true\ndurability: never\nlimits: {payload_bytes: 8MiB, request_bytes: 32MiB}\n" +
				"access: {oidc: {issuer: 'https://i', audience: a}, rules: [{claim: c, value: v, can: [admin]}]}", "", []string{"durability"},
		},
		"a cluster": {
			"memory: true\ncluster: {id: c, secret: short, listen: '0.0.0.0:7481', allow_insecure: true, detection: 1h}", "",
			[]string{"node.name: required", "cluster.secret: too short", "cluster.advertise: required", "cluster.detection"},
		},
		"ports":             {cluster + "  listen: 127.0.0.1:7480\n  gossip: 127.0.0.1:99999", "", []string{"port 7480 is also that of listen", `"99999" is not a port`}},
		"a foreign address": {"memory: true\nlisten: 192.0.2.1:7480\naccess: {allow_anonymous: true}", "", []string{"cannot listen on 192.0.2.1"}},
		"no credentials":    {"memory: true\nlisten: 0.0.0.0:7480", "", []string{"there are no credentials"}},
		"missing files": {
			"memory: true\ntls: {cert: /no/c, key: /no/k}\naccess: {root_key_file: /no/r, audit_file: /no/a}\nalerts: {state_file: /no/s}", "",
			[]string{"tls.cert", "tls.key", "access.root_key_file", "access.audit_file", "alerts.state_file"},
		},
	} {
		t.Run(name, func(t *testing.T) { requireEach(t, checked(t, c.text, time.Now(), c.env).Errors, c.want...) })
	}
}

func TestCheckConfig_warnsOfANameThatIsLoopbackOnlyHere(t *testing.T) {
	r := checked(t, "memory: true\nnode: {name: n}\ncluster: {id: c, gossip_advertise: 'me:7482', seeds: ['other:7482', 'later:7482']}", time.Now())
	requireEach(t, r.Errors)
	requireEach(t, r.Warnings, "no such host later", "me:7482 is a loopback address", "memory")
}

func TestCheckConfig_judgesCertificates(t *testing.T) {
	const day = 24 * time.Hour
	dir, now := t.TempDir(), time.Now()
	write := func(name string, made certs.PEM, err error) certs.PEM {
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, name+".pem"), made.Cert, 0o600))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name+".key"), made.Key, 0o600))
		return made
	}
	made, err := certs.NewAuthority("other", now, 1000*day)
	write("other", made, err)
	made, err = certs.NewAuthority("ca", now, 1000*day)
	ca, err := write("ca", made, err).Authority()
	require.NoError(t, err)
	made, err = ca.Issue(certs.Request{Name: "n", Hosts: []string{"127.0.0.1"}, URI: certs.NodeURI(allRoles...), Valid: 100 * day}, now)
	write("good", made, err)
	made, err = ca.Issue(certs.Request{Name: "n", Hosts: []string{"elsewhere"}, URI: certs.NodeURI(RoleFrontend), Valid: 100 * day}, now)
	write("odd", made, err)
	check := func(cert, key, authority string, at time.Time) ConfigReport {
		return checked(t, fmt.Sprintf("data_dir: %[1]s/data\nnode: {name: n}\ncluster: {id: c, secret: 0123456789abcdef, tls: {cert: %[1]s/%s.pem, key: %[1]s/%[3]s.key, ca: %[1]s/%[4]s.pem}}",
			dir, cert, key, authority), at)
	}
	require.Equal(t, ConfigReport{}, check("good", "good", "ca", now))
	requireEach(t, check("good", "good", "ca", now.Add(95*day)).Warnings, "expires on")
	requireEach(t, check("good", "good", "ca", now.Add(101*day)).Errors, "expired on")
	requireEach(t, check("good", "good", "ca", now.Add(-day)).Errors, "not valid before")
	requireEach(t, check("good", "odd", "ca", now).Errors, "does not match")
	requireEach(t, check("good", "good", "other", now).Errors, "unknown authority")
	requireEach(t, check("odd", "odd", "ca", now).Errors, "does not have the", "127.0.0.1")
	require.NoDirExists(t, filepath.Join(dir, "data"))
}

func TestCheckConfig_agreesWithAStartAboutTheDataOfARunningNode(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	s, stop := startReal(t, func(c *Config) { c.DataDir, c.BucketCount = dir, 32 })
	own := fmt.Sprintf("listen: %s\ndata_dir: %s\n", s.Addr(), dir)
	require.Equal(t, ConfigReport{}, checked(t, own+"bucket_count: 32", time.Now()))
	require.NoError(t, stop())

	listing := func() (files []string) {
		require.NoError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
			files = append(files, fmt.Sprint(path, info.Size(), info.ModTime()))
			return err
		}))
		return files
	}
	for text, want := range map[string]string{
		"bucket_count: 33": "was created with bucket_count 32 and cannot be used with 33",
		"bucket_count: 32\nnode: {name: n}\ncluster: {id: c, listen: '127.0.0.1:0', gossip: '127.0.0.1:0'}": "has the data of a single server",
	} {
		text = "listen: 127.0.0.1:0\ndata_dir: " + dir + "\n" + text
		before := listing()
		requireEach(t, checked(t, text, time.Now()).Errors, want)
		require.Equal(t, before, listing())

		c := DefaultConfig()
		require.NoError(t, c.parse(text))
		_, err := New(c, nil)
		require.ErrorContains(t, err, want)
	}
}

func TestCheckConfig_findsDataThatAStartRefuses(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	_, stop := startReal(t, func(c *Config) { c.DataDir = dir })
	require.NoError(t, stop())
	marker := filepath.Join(dir, "do-not-start")
	require.NoError(t, os.WriteFile(marker, []byte("the reason"), 0o600))
	requireEach(t, checked(t, "data_dir: "+dir, time.Now()).Errors, "the reason")
	require.NoError(t, errors.Join(os.Remove(marker), os.Remove(filepath.Join(dir, "meta.json"))))
	requireEach(t, checked(t, "data_dir: "+dir, time.Now()).Errors, "meta.json is missing")
}
