//go:build linux

package kubernetes

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

const chart = "../../../deploy/helm/switchyard"

// object has the fields of all kinds of manifests that the tests read.
type object struct {
	Kind     string
	Metadata struct{ Name string }
	Data     map[string]string
	Spec     struct {
		Replicas    int
		ServiceName string `yaml:"serviceName"`
		ClusterIP   string `yaml:"clusterIP"`
		NotReady    bool   `yaml:"publishNotReadyAddresses"`
		Ports       []struct{ Port int }
		Template    yaml.Node
		JobTemplate struct{ Spec struct{ Template yaml.Node } } `yaml:"jobTemplate"`
		Claims      []struct{ Metadata struct{ Name string } }  `yaml:"volumeClaimTemplates"`

		SecretName  string   `yaml:"secretName"`
		CommonName  string   `yaml:"commonName"`
		DNSNames    []string `yaml:"dnsNames"`
		IPAddresses []string `yaml:"ipAddresses"`
		URIs        []string
	}
}

// template returns the template of the object's pods, or nil.
func (o object) template() *yaml.Node {
	return map[string]*yaml.Node{"StatefulSet": &o.Spec.Template, "Deployment": &o.Spec.Template, "Job": &o.Spec.Template, "CronJob": &o.Spec.JobTemplate.Spec.Template}[o.Kind]
}

type podSpec struct {
	Security struct {
		User  int `yaml:"runAsUser"`
		Group int `yaml:"fsGroup"`
	} `yaml:"securityContext"`
	InitContainers []container `yaml:"initContainers"`
	Containers     []container
	Volumes        []struct {
		Name      string
		ConfigMap struct{ Name string } `yaml:"configMap"`
		Secret    struct {
			Name  string `yaml:"secretName"`
			Mode  uint32 `yaml:"defaultMode"`
			Items []struct{ Key, Path string }
		}
	}
}

type container struct {
	Args []string
	Env  []struct {
		Name, Value string
		From        struct {
			Field struct {
				Path string `yaml:"fieldPath"`
			} `yaml:"fieldRef"`
			Secret struct{ Name, Key string } `yaml:"secretKeyRef"`
		} `yaml:"valueFrom"`
	}
	Ports []struct {
		Name string
		Port int `yaml:"containerPort"`
	}
	Mounts []struct {
		Name string
		Path string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
	Startup   probe `yaml:"startupProbe"`
	Liveness  probe `yaml:"livenessProbe"`
	Readiness probe `yaml:"readinessProbe"`
	Lifecycle struct {
		PreStop struct{ Exec struct{ Command []string } } `yaml:"preStop"`
	}
}

type probe struct {
	Get struct{ Path, Port string } `yaml:"httpGet"`
}

func parse(t *testing.T, manifests string) (all []object) {
	t.Helper()
	for d := yaml.NewDecoder(strings.NewReader(manifests)); ; {
		var o object
		err := d.Decode(&o)
		if err == io.EOF {
			return all
		}
		require.NoError(t, err)
		all = append(all, o)
	}
}

func render(t *testing.T, args ...string) []object {
	t.Helper()
	return parse(t, run(t, append([]string{"helm", "template", "sy", chart, "--namespace", "shop"}, args...)...))
}
