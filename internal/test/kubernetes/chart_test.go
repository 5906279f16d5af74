//go:build linux

package kubernetes

import (
	"encoding/base64"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
)

// variants are arguments of helm that together render every template.
var variants = map[string][]string{
	"default":  nil,
	"all":      {"--values", "testdata/all.yaml"},
	"postgres": {"--values", "testdata/postgres.yaml"},
	"others":   {"--set", "backup.enabled=true,serviceMonitor.enabled=true,networkPolicy.enabled=false,tls.enabled=true,tls.certManager.enabled=true,tls.certManager.issuerRef.name=own"},
}

func TestChart_passesLint(t *testing.T) {
	needFlag(t)
	for _, args := range variants {
		run(t, append([]string{"helm", "lint", "--strict", chart}, args...)...)
	}
}

func TestChart_refusesBadValues(t *testing.T) {
	needFlag(t)
	for values, want := range map[string]string{
		"replicaSet=2": "replicaSet", "replicaSets=0": "replicaSets", "members=2": "members", "clusterId=a b": "clusterId",
		"backup.location=/mnt": "location", "backup.apiKey.name=x": "apiKey", "tls.certManager.enabled=true": "need tls.enabled",
		"nameOverride=" + strings.Repeat("a", 40): "too long",
		"postgres[0].schemaPrefix=a":              "url", "postgres[0].url=a,postgres[1].url=b": "several entries", "postgres[0].url=a,postgres[0].replicaSets={1}": "replicaSets",
		"postgres[0].url=a,postgres[0].replicaSets={s2},replicaSets=2,members=2": "must be odd", "removedSets={s1}": "no replica set",
		"relays.shop.secret.name=db,relays.shop.secret.key=uri": "apiKey", shopRelay + ",relays.shop.secret.name=": "secret",
		shopRelay + ",relays.shop.url=a": "url", strings.ReplaceAll(shopRelay, "shop", "my_shop"): "my_shop",
		mailPush: "urls", mailPush + ",push.mail.urls={shop}": "urls", mailPush + ",push.mail.urls={http://a},push.mail.concurrency=0": "concurrency",
	} {
		_, err := try("", "helm", "template", "sy", chart, "--set", values)
		require.Error(t, err, values)
		_, said, _ := strings.Cut(err.Error(), "exit status")
		require.Contains(t, said, want)
	}
}

func TestChart_generatesValidRootKeys(t *testing.T) {
	needFlag(t)
	ids := map[string]bool{}
	for range 10 {
		key, err := base64.StdEncoding.DecodeString(render(t, "--show-only", "templates/secret.yaml")[0].Data["root-key"])
		require.NoError(t, err)
		id, err := access.ParseKey(string(key))
		require.NoError(t, err)
		ids[id] = true
	}
	require.Len(t, ids, 10)
}

// startAPIServer points kubectl and helm at a new API server.
func startAPIServer(t *testing.T) {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	signer, err := certs.NewAuthority("service accounts", time.Now(), time.Hour)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(in("signer.pem"), signer.Key, 0o600))
	require.NoError(t, os.WriteFile(in("verifier.pem"), signer.Cert, 0o600))
	require.NoError(t, os.WriteFile(in("tokens"), []byte("test,admin,admin,system:masters\n"), 0o600))
	launch(t, exec.Command("etcd", "--data-dir", in("etcd"), "--unsafe-no-fsync"), in("etcd.log"))
	launch(t, exec.Command("kube-apiserver", "--etcd-servers", "http://127.0.0.1:2379", "--cert-dir", dir, "--advertise-address", hub,
		"--service-cluster-ip-range", "10.78.0.0/24", "--token-auth-file", in("tokens"), "--service-account-issuer", "https://kubernetes.default.svc",
		"--service-account-key-file", in("verifier.pem"), "--service-account-signing-key-file", in("signer.pem"),
		"--disable-admission-plugins", "ServiceAccount"), in("apiserver.log")) // No controller creates the accounts.
	t.Setenv("HOME", dir)
	t.Setenv("KUBECONFIG", in("config"))
	run(t, "kubectl", "config", "set-cluster", "test", "--server", "https://"+hub+":6443", "--certificate-authority", in("apiserver.crt"))
	run(t, "kubectl", "config", "set-credentials", "test", "--token", "test")
	run(t, "kubectl", "config", "set-context", "test", "--cluster", "test", "--user", "test")
	run(t, "kubectl", "config", "use-context", "test")
	eventually(t, "the API server is ready", func() error {
		_, err := try("", "kubectl", "get", "--raw", "/readyz")
		return err
	})
	run(t, "kubectl", "create", "--filename", "testdata/definitions.yaml")
	eventually(t, "the definitions are served", func() error {
		_, err := try("", "kubectl", "get", "issuers,certificates,servicemonitors")
		return err
	})
}

// podOf makes a Pod from an object's template, as its controller would.
func podOf(t *testing.T, o object) string {
	var pod map[string]any
	require.NoError(t, o.template().Decode(&pod))
	pod["apiVersion"], pod["kind"] = "v1", "Pod"
	pod["metadata"].(map[string]any)["name"] = o.Metadata.Name + "-0"
	spec := pod["spec"].(map[string]any)
	for _, claim := range o.Spec.Claims {
		name := claim.Metadata.Name
		spec["volumes"] = append(spec["volumes"].([]any), map[string]any{"name": name, "persistentVolumeClaim": map[string]any{"claimName": name}})
	}
	text, err := yaml.Marshal(pod)
	require.NoError(t, err)
	return string(text)
}

func TestAPIServer_admitsTheChartAndItsPodsAsRestricted(t *testing.T) {
	needFlag(t)
	startAPIServer(t)
	for name, args := range variants {
		run(t, "kubectl", "create", "namespace", name+"-ns")
		run(t, "kubectl", "label", "namespace", name+"-ns", "pod-security.kubernetes.io/enforce=restricted")
		in := "--namespace=" + name + "-ns"
		require.Contains(t, run(t, append([]string{"helm", "install", "sy", chart, in}, args...)...), "/switchyard shard info")
		manifests := run(t, "helm", "get", "manifest", "sy", in)
		_, err := try(manifests, "kubectl", "apply", in, "--server-side", "--force-conflicts", "--dry-run=server", "--validate=strict", "--filename", "-")
		require.NoError(t, err)
		pods := 0
		for _, o := range parse(t, manifests) {
			if o.template() == nil {
				continue
			}
			pods++
			create := []string{"kubectl", "create", in, "--validate=strict", "--filename", "-"}
			_, err := try(strings.ReplaceAll(podOf(t, o), "runAsNonRoot: true", "runAsNonRoot: false"), create...)
			require.ErrorContains(t, err, "violates PodSecurity")
			_, err = try(podOf(t, o), create...)
			require.NoError(t, err)
		}
		require.Equal(t, map[string]int{"default": 1, "all": 8, "others": 4, "postgres": 4}[name], pods)
	}

	t.Run("budgets select their replica set, and services all nodes", func(t *testing.T) {
		both := "pod/queue-s1-0 pod/queue-s2-0"
		for name, want := range map[string]string{
			"pdb/queue-s1": "pod/queue-s1-0", "pdb/queue-s2": "pod/queue-s2-0", "service/queue": both, "service/queue-admin": both, "service/queue-nodes": both,
			"service/queue-console": both, "pdb/queue-relay-123": "pod/queue-relay-123-0", "service/queue-relay-shop": "pod/queue-relay-shop-0",
		} {
			selector := run(t, "kubectl", "get", "--namespace=all-ns", name, "--output",
				`go-template={{range $k, $v := or .spec.selector.matchLabels .spec.selector}}{{$k}}={{$v}},{{end}}`)
			pods := run(t, "kubectl", "get", "--namespace=all-ns", "pods", "--output", "name", "--selector", strings.TrimSuffix(selector, ","))
			require.Equal(t, want, strings.Join(strings.Fields(pods), " "), name)
		}
	})
	t.Run("a replica set cannot change its engine", func(t *testing.T) {
		for _, args := range [][]string{{"--namespace=default-ns", "--set", "postgres[0].url=a"}, {"--namespace=postgres-ns", "--set", "replicaSets=4"}} {
			_, err := try("", append([]string{"helm", "upgrade", "sy", chart}, args...)...)
			require.ErrorContains(t, err, "would change its engine")
		}
	})
	t.Run("tables are created until that has succeeded once", func(t *testing.T) {
		const in = "--namespace=postgres-ns"
		jobs := func(tag string) []string {
			run(t, "helm", "upgrade", "sy", chart, in, "--reuse-values", "--set", "image.tag="+tag)
			return strings.Fields(run(t, "kubectl", "get", in, "jobs", "--output", "name"))
		}
		open := jobs("corrected")
		require.Len(t, open, 1)
		run(t, "kubectl", "patch", in, open[0], "--subresource=status", "--patch", `{"status":{"succeeded":1}}`)
		require.Empty(t, jobs("next"))
	})
	t.Run("a larger size passes, and says how to enlarge the volumes", func(t *testing.T) {
		upgrade := []string{"helm", "upgrade", "sy", chart, "--namespace=others-ns", "--reuse-values", "--set", "persistence.size=40Gi"}
		require.Contains(t, run(t, upgrade...), "delete statefulset sy-s1 --cascade=orphan")
		run(t, "kubectl", "delete", "--namespace=others-ns", "statefulset/sy-s1") // Orphaning needs a controller.
		require.NotContains(t, run(t, upgrade...), "--cascade")
		require.Contains(t, run(t, "kubectl", "get", "--namespace=others-ns", "statefulset/sy-s1", "--output", "yaml"), "40Gi")
	})
	t.Run("growing keeps the secrets and the running pods", func(t *testing.T) {
		state := func() string {
			return run(t, "kubectl", "get", "--namespace=default-ns", "secret/sy", "statefulset/sy-s1", "--output", "jsonpath={.items[*].data}{.items[*].spec.template}")
		}
		before := state()
		require.Contains(t, before, `"root-key"`)
		run(t, "helm", "upgrade", "sy", chart, "--namespace=default-ns", "--set", "replicaSets=2,members=5")
		require.Equal(t, before, state())
		run(t, "kubectl", "get", "--namespace=default-ns", "statefulset/sy-s2", "poddisruptionbudget/sy-s2")
	})
}
