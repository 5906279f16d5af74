//go:build linux

package kubernetes

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/certs"
)

// cluster runs the pods of a release. Each has a network namespace, and a root directory that holds only the program
// and its volumes.
type cluster struct {
	*network
	t       *testing.T
	dir     string
	objects []object
	files   map[string]map[string]string // of Secrets and ConfigMaps, by "Kind/name"
	running map[string]*pod
	// env overrides variables of the chart.
	env []string
}

type pod struct {
	*process
	name, host, root, namespace, ip string
	spec                            podSpec
	detach                          func()
}

func install(t *testing.T, args ...string) *cluster {
	needFlag(t)
	c := &cluster{network: newNetwork(t), t: t, dir: t.TempDir(), files: map[string]map[string]string{}, running: map[string]*pod{}}
	c.upgrade(args...)
	return c
}

// upgrade renders the chart. Secrets that exist are kept, as they are with an API server.
func (c *cluster) upgrade(args ...string) {
	c.objects = render(c.t, args...)
	for _, o := range c.objects {
		switch key := o.Kind + "/" + o.Metadata.Name; {
		case o.Kind == "ConfigMap":
			c.files[key] = o.Data
		case o.Kind == "Secret" && c.files[key] == nil:
			c.files[key] = map[string]string{}
			for name, text := range o.Data {
				data, err := base64.StdEncoding.DecodeString(text)
				require.NoError(c.t, err)
				c.files[key][name] = string(data)
			}
		case o.Kind == "Certificate" && c.files["Secret/"+o.Spec.SecretName] == nil:
			c.issue(o)
		case o.Kind == "Service" && o.Spec.ClusterIP != "None":
			c.serve(o.Metadata.Name, o.Spec.Ports[0].Port, o.Spec.NotReady)
		}
	}
}

// runJobs runs the Jobs of the release.
func (c *cluster) runJobs() {
	for _, o := range c.objects {
		if o.Kind == "Job" {
			c.runJob(o.Metadata.Name)
		}
	}
}

// issue plays cert-manager.
func (c *cluster) issue(o object) {
	cert, key := filepath.Join(c.dir, "ca.pem"), filepath.Join(c.dir, "ca-key.pem")
	if _, err := os.Stat(cert); err != nil {
		run(c.t, filepath.Join(sandbox, "switchyard"), "cert", "ca", "--dir", c.dir)
	}
	authority, err := certs.OpenAuthority(cert, key)
	require.NoError(c.t, err)
	s := o.Spec
	issued, err := authority.Issue(certs.Request{Name: s.CommonName, Hosts: append(s.DNSNames, s.IPAddresses...), URI: cmp.Or(s.URIs...), Valid: 2000 * time.Hour}, time.Now())
	require.NoError(c.t, err)
	ca, err := os.ReadFile(cert)
	require.NoError(c.t, err)
	c.files["Secret/"+s.SecretName] = map[string]string{"tls.crt": string(issued.Cert), "tls.key": string(issued.Key), "ca.crt": string(ca)}
}

// create prepares a pod from the template of an object. Pods of the same name share their volumes.
func (c *cluster) create(name, owner string) *pod {
	i := slices.IndexFunc(c.objects, func(o object) bool { return o.Metadata.Name == owner && o.template() != nil })
	require.GreaterOrEqual(c.t, i, 0, "nothing is named %s", owner)
	var template struct{ Spec podSpec }
	require.NoError(c.t, c.objects[i].template().Decode(&template))
	p := &pod{name: name, host: name + "." + c.objects[i].Spec.ServiceName, root: filepath.Join(c.dir, name), spec: template.Spec}
	p.namespace, p.ip, p.detach = c.attach()
	if c.objects[i].Kind == "Deployment" {
		p.host = strings.ReplaceAll(p.ip, ".", "-") + ".sy-nodes" // as CoreDNS names an endpoint without a host name
	}
	write := func(path, text string, mode uint32) {
		path = filepath.Join(p.root, path)
		require.NoError(c.t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(c.t, errors.Join(os.WriteFile(path, []byte(text), os.FileMode(mode)), os.Chown(path, 0, p.spec.Security.Group)))
	}
	write("etc/resolv.conf", "nameserver "+hub+"\nsearch shop.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n", 0o644)
	write("etc/hosts", fmt.Sprintf("127.0.0.1 localhost\n%s %s%s %s\n", p.ip, p.host, strings.TrimSuffix(domain, "."), name), 0o644)
	if err := os.Link(filepath.Join(sandbox, "switchyard"), filepath.Join(p.root, "switchyard")); !os.IsExist(err) {
		require.NoError(c.t, err)
	}
	for _, mount := range p.spec.Containers[0].Mounts {
		files, mode := map[string]string(nil), uint32(0)
		for _, v := range p.spec.Volumes {
			if v.Name == mount.Name {
				files, mode = c.files["ConfigMap/"+v.ConfigMap.Name], cmp.Or(v.Secret.Mode, 0o644)
				if v.Secret.Name != "" {
					files = c.files["Secret/"+v.Secret.Name]
				}
				for _, item := range v.Secret.Items {
					files = map[string]string{item.Path: files[item.Key]}
				}
			}
		}
		for file, text := range files {
			write(filepath.Join(mount.Path, file), text, mode)
		}
		// A claimed volume belongs to root, and the pod's group may write to it.
		if dir := filepath.Join(p.root, mount.Path); files == nil {
			require.NoError(c.t, errors.Join(os.MkdirAll(dir, 0o755), os.Chown(dir, 0, p.spec.Security.Group), os.Chmod(dir, 0o775|os.ModeSetgid)))
		}
	}
	return p
}

// command runs in a container of a pod, as its user and with its environment.
func (c *cluster) command(p *pod, in container, args ...string) *exec.Cmd {
	var env []string
	expand := func(text string) string {
		for _, e := range env {
			name, value, _ := strings.Cut(e, "=")
			text = strings.ReplaceAll(text, "$("+name+")", value)
		}
		return text
	}
	fields := map[string]string{"status.podIP": p.ip, "metadata.name": p.name}
	for _, e := range in.Env {
		env = append(env, e.Name+"="+cmp.Or(expand(e.Value), fields[e.From.Field.Path], c.files["Secret/"+e.From.Secret.Name][e.From.Secret.Key]))
	}
	chroot, err := exec.LookPath("chroot")
	require.NoError(c.t, err)
	cmd := exec.Command("ip", "netns", "exec", p.namespace, chroot, fmt.Sprintf("--userspec=%d:%d", p.spec.Security.User, p.spec.Security.Group), p.root)
	for _, arg := range args {
		cmd.Args = append(cmd.Args, expand(arg))
	}
	cmd.Env = append(env, c.env...)
	return cmd
}

// exec is kubectl exec.
func (c *cluster) exec(name string, args ...string) (string, error) {
	p := c.running[name]
	out, err := c.command(p, p.spec.Containers[0], append([]string{"/switchyard"}, args...)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %v: %w: %s", name, args, err, out)
	}
	return string(out), err
}

// runJob runs the containers of a Job or CronJob in turn, and returns their output.
func (c *cluster) runJob(name string) (output string) {
	p := c.create("job", name)
	defer p.detach()
	for _, in := range slices.Concat(p.spec.InitContainers, p.spec.Containers) {
		out, err := c.command(p, in, append([]string{"/switchyard"}, in.Args...)...).CombinedOutput()
		require.NoError(c.t, err, "%v: %s", in.Args, out)
		output += string(out)
	}
	return output
}

// start runs pods of StatefulSets or Deployments, each at a new address.
func (c *cluster) start(names ...string) {
	for _, name := range names {
		p := c.create(name, name[:strings.LastIndexByte(name, '-')])
		in := p.spec.Containers[0]
		p.process = launch(c.t, c.command(p, in, append([]string{"/switchyard"}, in.Args...)...), p.root+".log")
		c.running[name] = p
		c.change(func() {
			c.pods[p.host] = p.ip
			c.endpoints[p.ip] = func() bool { return p.probe(in.Readiness) == nil }
		})
	}
}

// beginDelete takes a pod out of its services and starts its preStop hook.
func (c *cluster) beginDelete(name string) *process {
	p := c.running[name]
	c.change(func() { delete(c.endpoints, p.ip) })
	in := p.spec.Containers[0]
	return launch(c.t, c.command(p, in, in.Lifecycle.PreStop.Exec.Command...), p.root+".hook.log")
}

// finishDelete waits for the hook, and stops the pod.
func (c *cluster) finishDelete(name string, hook *process) {
	<-hook.exited
	require.Zero(c.t, hook.cmd.ProcessState.ExitCode(), "the preStop hook of %s", name)
	require.Zero(c.t, c.running[name].end(syscall.SIGTERM), "the exit code of %s", name)
	c.kill(name)
}

// kill ends pods without warning.
func (c *cluster) kill(names ...string) {
	for _, name := range names {
		p := c.running[name]
		p.end(syscall.SIGKILL)
		p.detach()
		delete(c.running, name)
		c.change(func() { delete(c.pods, p.host); delete(c.endpoints, p.ip) })
	}
}

func (c *cluster) loseVolumes(names ...string) {
	c.kill(names...)
	for _, name := range names {
		require.NoError(c.t, os.RemoveAll(filepath.Join(c.dir, name)))
	}
}

// roll replaces the pods of a StatefulSet as its controller does.
func (c *cluster) roll(names []string) {
	for _, name := range slices.Backward(names) {
		c.finishDelete(name, c.beginDelete(name))
		c.start(name)
		c.awaitReady(name)
	}
}

// awaitReady waits until pods pass all their probes. Without names, it waits for all that run.
func (c *cluster) awaitReady(names ...string) {
	c.t.Helper()
	if names == nil {
		names = slices.Sorted(maps.Keys(c.running))
	}
	for _, name := range names {
		p := c.running[name]
		in := p.spec.Containers[0]
		eventually(c.t, name+" is ready", func() error {
			select {
			case <-p.exited:
				c.t.Fatalf("%s has exited", name)
			default:
			}
			return cmp.Or(p.probe(in.Startup), p.probe(in.Liveness), p.probe(in.Readiness))
		})
	}
}

// awaitWaiting waits until a pod is alive, and not ready for a reason.
func (c *cluster) awaitWaiting(name, reason string) {
	c.t.Helper()
	p := c.running[name]
	eventually(c.t, name+" says: "+reason, func() error {
		if err := p.probe(p.spec.Containers[0].Readiness); err == nil || !strings.Contains(err.Error(), reason) {
			return fmt.Errorf("it says: %v", err)
		}
		return p.probe(p.spec.Containers[0].Liveness)
	})
}

// logged counts how often the pods have logged a text.
func (c *cluster) logged(text string) (count int) {
	logs, _ := filepath.Glob(filepath.Join(c.dir, "*.log"))
	for _, log := range logs {
		all, err := os.ReadFile(log)
		require.NoError(c.t, err)
		count += strings.Count(string(all), text)
	}
	return count
}

var prober = &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

func (p *pod) probe(probe probe) error {
	number := 0
	for _, port := range p.spec.Containers[0].Ports {
		if port.Name == probe.Get.Port {
			number = port.Port
		}
	}
	resp, err := prober.Get(fmt.Sprintf("http://%s:%d%s", p.ip, number, probe.Get.Path))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return errors.New(string(text))
	}
	return err
}
