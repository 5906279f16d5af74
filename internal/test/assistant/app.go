package assistant

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/internal/test/shop"
)

// Short times and journals make timeouts, idle chats and continuations common.
var settings = []string{"APPROVAL_SECONDS=3", "IDLE_SECONDS=2", "TURNS_PER_JOURNAL=2", "LATENCY_SECONDS=0.1"}

// An App is the running assistant.
type App struct {
	URL      string
	Provider *Provider
	Web      *Process
	Workers  []*Process

	source, python, dir string
	mock                *Process
	processes           []*Process // in the order in which they start
	releases            []func()
}

// A Process has a copy of the code of its own, so that versions can run side by side.
type Process struct {
	*shop.Part
	dir string
}

// Start starts an assistant whose logs are in dir. Without a CA, the cluster must ask for no keys. The caller must close it.
func Start(ctx context.Context, cluster shop.Cluster, dir string, v Version) (*App, error) {
	root, err := harness.Root()
	if err != nil {
		return nil, err
	}
	a := &App{source: filepath.Join(root, "examples", "assistant"), python: filepath.Join(root, "sdk", "python", ".venv", "bin", "python"), dir: dir}
	if _, err := os.Stat(a.python); err != nil {
		return nil, fmt.Errorf("run make sdks first: %w", err)
	}
	if err := a.start(ctx, cluster, v); err != nil {
		a.Close()
		return nil, err
	}
	return a, nil
}

func (a *App) start(ctx context.Context, cluster shop.Cluster, v Version) error {
	mockAddress, mockErr := a.reserve()
	webAddress, webErr := a.reserve()
	keys := filepath.Join(a.dir, "value-keys")
	if err := errors.Join(mockErr, webErr, os.WriteFile(keys, []byte("first:"+strings.Repeat("A", 43)+"=\n"), 0o600)); err != nil {
		return err
	}
	a.URL = "http://" + webAddress
	a.Provider = &Provider{url: "http://" + mockAddress}
	env := slices.Concat(settings, []string{
		"PROVIDER_URL=" + a.Provider.url, "PUBLIC_URL=" + a.URL, "SWITCHYARD_VALUE_KEYS_FILE=" + keys,
		"SWITCHYARD_ADDRESS=" + strings.Join(cluster.Addresses, ","),
	})
	webAccess, webErr := a.credentials(cluster, "web", "add,read,payloads")
	workerAccess, workerErr := a.credentials(cluster, "worker", "work,add,read,payloads")
	if err := errors.Join(webErr, workerErr); err != nil {
		return err
	}
	if !v.NoLimit {
		if err := a.configure(ctx, cluster, env); err != nil {
			return err
		}
	}
	a.mock = a.add("provider", mockAddress, env, uvicorn("mock_provider", mockAddress)...)
	a.Web = a.add("web", webAddress, slices.Concat(env, webAccess), uvicorn("web", webAddress)...)
	for _, name := range []string{"worker1", "worker2"} {
		worker := a.add(name, "", slices.Concat(env, workerAccess), "switchyard_sdk", "work", "tasks:app", "--task-logs", "--processes", "1")
		a.Workers = append(a.Workers, worker)
	}
	for _, p := range a.processes {
		if err := errors.Join(os.CopyFS(p.dir, os.DirFS(a.source)), a.install(p, v)); err != nil {
			return err
		}
		if err := p.Start(ctx); err != nil {
			return err
		}
	}
	return nil
}

// configure creates the limit and its queues.
func (a *App) configure(ctx context.Context, cluster shop.Cluster, env []string) error {
	access, err := a.credentials(cluster, "setup", "manage,read")
	if err != nil {
		return err
	}
	cmd := harness.Command(ctx, a.python, "-B", "-c", "import tasks; tasks.configure()")
	cmd.Dir = a.source
	cmd.Env = slices.Concat(cmd.Env, env, access)
	_, err = harness.Output(cmd)
	return err
}

func uvicorn(module, address string) []string {
	_, port, _ := strings.Cut(address, ":")
	return []string{"uvicorn", module + ":web", "--port", port, "--no-access-log"}
}

func (a *App) reserve() (address string, err error) {
	address, release, err := ports.Reserve()
	if err == nil {
		a.releases = append(a.releases, release)
	}
	return address, err
}

func (a *App) credentials(cluster shop.Cluster, name, rights string) (env []string, _ error) {
	if cluster.CA == "" {
		return nil, nil
	}
	key := shop.APIKey{Name: "assistant-" + name, Rights: rights, File: filepath.Join(a.dir, name+".key")}
	return []string{"SWITCHYARD_CA=" + cluster.CA, "SWITCHYARD_API_KEY_FILE=" + key.File}, key.Issue(cluster.Operate)
}

// add prepares a process that runs a Python module.
func (a *App) add(name, address string, env []string, module ...string) *Process {
	dir := filepath.Join(a.dir, name)
	p := &Process{shop.NewPart(name, dir, address, append([]string{a.python, "-m"}, module...), env), dir}
	a.processes = append(a.processes, p)
	return p
}

func (a *App) install(p *Process, v Version) error {
	code, err := os.ReadFile(filepath.Join(a.source, "tasks.py"))
	if err != nil {
		return err
	}
	edited, err := v.apply(string(code))
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(filepath.Join(p.dir, "tasks.py"), []byte(edited), 0o600), os.RemoveAll(filepath.Join(p.dir, "__pycache__")))
}

// Deploy restarts a process with another version.
func (a *App) Deploy(ctx context.Context, p *Process, v Version) error {
	if err := errors.Join(p.Stop(), a.install(p, v)); err != nil {
		return err
	}
	return p.Start(ctx)
}

// Close kills all processes. It returns an error if one has ended by itself.
func (a *App) Close() (err error) {
	for _, p := range slices.Backward(a.processes) {
		if p.Started() {
			err = errors.Join(err, p.Kill())
		}
	}
	for _, release := range a.releases {
		release()
	}
	return err
}
