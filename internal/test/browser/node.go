package browser

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// Limit bounds every wait. It is long, because a slow machine must not fail a test.
const Limit = 2 * time.Minute

// Until calls try until it succeeds, and returns its last error if Limit passes first.
func Until(ctx context.Context, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, Limit)
	defer cancel()
	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// Object is a JSON object.
type Object = map[string]any

// Node is a server process. Its calls are safe for concurrent use while its fields do not change.
type Node struct {
	// Address is where clients connect. Await sets it.
	Address string
	// Key is the API key of all calls, or empty.
	Key string
	// Namespace is that of all calls.
	Namespace string

	binary, dir string
	process     *exec.Cmd
}

// Start runs binary with args, which begin with "dev" or "server". Its log goes to dir.
func Start(binary, dir string, args ...string) (*Node, error) {
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	n := &Node{binary: binary, dir: dir, Namespace: "default"}
	n.process = exec.Command(binary, append(args, "--address-file", filepath.Join(dir, "address"))...)
	n.process.Stdout, n.process.Stderr = log, log
	return n, n.process.Start()
}

// Await waits until the node accepts calls.
func (n *Node) Await(ctx context.Context) error {
	return Until(ctx, func() error {
		address, _ := os.ReadFile(filepath.Join(n.dir, "address"))
		if n.Address = strings.TrimSpace(string(address)); n.Address == "" {
			return fmt.Errorf("the node is not ready; its log:\n%s", n.Log())
		}
		return nil
	})
}

// Log returns what the node has printed.
func (n *Node) Log() string {
	log, _ := os.ReadFile(filepath.Join(n.dir, "log"))
	return string(log)
}

// Stop kills the node.
func (n *Node) Stop() {
	_ = n.process.Process.Kill()
	_ = n.process.Wait()
}

// Command runs the command line against the node, and returns its standard output.
func (n *Node) Command(ctx context.Context, args ...string) (string, error) {
	c := exec.CommandContext(ctx, n.binary, args...)
	c.Env = append(os.Environ(), "SWITCHYARD_ADDRESS="+n.Address, "SWITCHYARD_API_KEY="+n.Key, "SWITCHYARD_NAMESPACE="+n.Namespace)
	var stderr bytes.Buffer
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("switchyard %s: %w: %s", strings.Join(args, " "), err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// client keeps a connection for each of the many polls that wait at once.
var client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 200}}

// Call makes an HTTP call below the namespace, and decodes the answer into out unless that is nil. Without a body, it is a GET.
func (n *Node) Call(ctx context.Context, path string, body Object, out any) error {
	method, text := http.MethodGet, []byte(nil)
	if body != nil {
		method = http.MethodPost
		text, _ = json.Marshal(body)
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+n.Address+"/v1/namespaces/"+n.Namespace+path, bytes.NewReader(text))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	if n.Key != "" {
		req.Header.Set("Authorization", "Bearer "+n.Key)
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return err
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("%s: %s: %s", path, resp.Status, answer)
	case out == nil:
		return nil
	}
	return json.Unmarshal(answer, out)
}

// Lease is a task that a poll has returned.
type Lease struct {
	ID, Kind, LeaseToken string
	Headers              map[string]string
}

// Poll leases up to limit tasks for a worker.
func (n *Node) Poll(ctx context.Context, queue, worker string, limit int) ([]Lease, error) {
	var resp struct{ Tasks []Lease }
	err := n.Call(ctx, "/queues/"+queue+"/tasks:poll", Object{"identity": worker, "maxTasks": limit, "wait": "10s"}, &resp)
	return resp.Tasks, err
}

// Settle fails each task with the error that outcome returns for it, or completes it if that is empty.
func (n *Node) Settle(ctx context.Context, queue string, leases []Lease, outcome func(Lease) string) error {
	var done []string
	var failed []Object
	for _, l := range leases {
		if text := outcome(l); text != "" {
			failed = append(failed, Object{"leaseToken": l.LeaseToken, "error": text})
		} else {
			done = append(done, l.LeaseToken)
		}
	}
	if len(done) > 0 {
		if err := n.Call(ctx, "/queues/"+queue+"/tasks:complete", Object{"leaseTokens": done}, nil); err != nil {
			return err
		}
	}
	if len(failed) == 0 {
		return nil
	}
	return n.Call(ctx, "/queues/"+queue+"/tasks:fail", Object{"failures": failed}, nil)
}
