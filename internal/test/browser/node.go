package browser

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

// Limit bounds every wait. It is long, because a slow machine must not fail a test.
const Limit = 2 * time.Minute

// Until calls try until it succeeds, and returns its last error if Limit passes first.
func Until(ctx context.Context, try func() error) error {
	return await.Poll(ctx, Limit, 50*time.Millisecond, try)
}

// Object is a JSON object.
type Object = map[string]any

// Node is a server that is called over HTTP. Its calls are safe for concurrent use while its fields do not change.
type Node struct{ *harness.Node }

// client keeps a connection for each of the many polls that wait at once.
var client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 200}}

// Call makes an HTTP call below the default namespace, and decodes the answer into out unless that is nil. Without a body, it is a GET.
func (n *Node) Call(ctx context.Context, path string, body Object, out any) error {
	method, text := http.MethodGet, []byte(nil)
	if body != nil {
		method = http.MethodPost
		text, _ = json.Marshal(body)
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+n.Addr+"/v1/namespaces/default"+path, bytes.NewReader(text))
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
