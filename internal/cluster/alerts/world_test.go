package alerts

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/webhook"
	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

var discard = slog.New(slog.DiscardHandler)

func testSettings() Settings {
	return Settings{
		Receivers: []Receiver{{"json", "https://hooks.test/json", JSON}, {"slack", "https://hooks.test/slack", Slack}},
		Heartbeat: Receiver{"beat", "https://hooks.test/beat", Ping},
		Secrets:   func() (webhook.Secrets, error) { return webhook.Secrets{"secret"}, nil },
		After:     90 * time.Second,
	}
}

// world has monitors with the default times, the network between them and their receivers, in virtual time.
type world struct {
	t     *testing.T
	dir   string
	names []string

	mu       sync.Mutex
	settings Settings
	nodes    map[string]*testNode
	facts    map[string]doctor.Node
	queues   *lag.QueueProblems
	store    []*v1.StoreAlert
	older    string
	// forgotten is a node that no other calls, and dataless one that has no data.
	forgotten, dataless string
	// cut reports whether calls fail. The receivers are called "hooks".
	cut    func(from, to string) bool
	status int

	heard    []string // such as "firing disk_low n1"
	senders  []string
	slack    []string
	beats    int
	attempts int
}

type testNode struct {
	*Monitor
	w    *world
	name string
	dead bool
	stop func()
}

func inWorld(t *testing.T, size int, test func(*world)) {
	dir := t.TempDir()
	bubble.Test(t, func(t *testing.T) {
		w := &world{
			t: t, dir: dir, settings: testSettings(), nodes: map[string]*testNode{}, facts: map[string]doctor.Node{},
			queues: &lag.QueueProblems{}, cut: func(_, _ string) bool { return false }, status: http.StatusOK,
		}
		for i := range size {
			w.names = append(w.names, fmt.Sprint("n", i+1))
		}
		defer func() {
			for _, name := range w.names {
				w.kill(name)
			}
		}()
		for _, name := range w.names {
			w.start(name)
			time.Sleep(3300 * time.Millisecond)
		}
		w.expect(time.Minute)
		test(w)
	})
}

func (w *world) change(fn func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fn()
}

func (w *world) setFacts(name string, n doctor.Node) { w.change(func() { w.facts[name] = n }) }

func (w *world) setCut(cut func(from, to string) bool) { w.change(func() { w.cut = cut }) }

func (w *world) heal() { w.setCut(func(_, _ string) bool { return false }) }

func (w *world) start(name string) {
	n := &testNode{w: w, name: name}
	n.Monitor = New(Options{Node: n, Name: name, Cluster: "test", File: filepath.Join(w.dir, name), Logger: discard}, w.settings)
	n.client.Transport = n
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	n.stop = func() {
		cancel()
		running.Wait()
	}
	w.change(func() { w.nodes[name] = n })
	running.Go(func() { n.Run(ctx) })
}

// kill lets the node say no farewell, unlike stop.
func (w *world) kill(name string) {
	w.change(func() { w.nodes[name].dead = true })
	w.nodes[name].stop()
}

func (w *world) stop(name string) {
	w.nodes[name].stop()
	w.kill(name)
}

func (w *world) sender() string {
	w.t.Helper()
	var all []string
	for name, n := range w.nodes {
		n.mu.Lock()
		if n.own.Sends && !n.dead {
			all = append(all, name)
		}
		n.mu.Unlock()
	}
	require.Len(w.t, all, 1)
	return all[0]
}

// expect waits, and checks all that the receiver of JSON has got meanwhile.
func (w *world) expect(d time.Duration, want ...string) {
	w.t.Helper()
	require.ElementsMatch(w.t, want, w.listen(d))
}

func (w *world) listen(d time.Duration) (heard []string) {
	time.Sleep(d)
	w.change(func() { heard, w.heard = w.heard, nil })
	return heard
}

func (n *testNode) Report(context.Context) (r Report) {
	n.w.change(func() {
		r = Report{Node: n.w.facts[n.name], Queues: n.w.queues}
		r.Node.Time = time.Now()
	})
	return r
}

func (n *testNode) Ready() bool { return n.Report(context.Background()).Node.NotReady == "" }

func (n *testNode) ClockAhead() time.Duration {
	return time.Duration(n.Report(context.Background()).Node.ClockAheadSeconds) * time.Second
}

func (n *testNode) DescribeStore(context.Context) (resp *v1.DescribeStoreResponse, _ error) {
	n.w.change(func() { resp = &v1.DescribeStoreResponse{Alerts: n.w.store} })
	return resp, nil
}

func (n *testNode) Peers() (names []string) {
	n.w.change(func() {
		names = slices.DeleteFunc(slices.Clone(n.w.names), func(name string) bool { return name == n.name || name == n.w.forgotten })
	})
	return names
}

func (n *testNode) HasData(name string) (has bool) {
	n.w.change(func() { has = name != n.w.dataless })
	return has
}

func (n *testNode) Call(ctx context.Context, name string, message []byte) ([]byte, error) {
	var other *testNode
	var lost, older bool
	n.w.change(func() {
		other = n.w.nodes[name]
		lost = n.dead || other == nil || other.dead || n.w.cut(n.name, name)
		older = n.w.older == name
	})
	if older {
		return nil, status.Error(codes.Unimplemented, "unknown service")
	}
	if lost {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return other.Answer(ctx, message)
}

func (n *testNode) RoundTrip(r *http.Request) (*http.Response, error) {
	w := n.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if n.dead || w.cut(n.name, "hooks") {
		return nil, errors.New("no route")
	}
	var body struct {
		Text string
		Data struct{ Alerts []jsonAlert }
	}
	resp := &http.Response{StatusCode: w.status, Body: io.NopCloser(strings.NewReader(""))}
	if r.Method == http.MethodGet {
		w.beats++
		return resp, nil
	}
	w.attempts++
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil || w.status != http.StatusOK {
		return resp, err
	}
	if body.Text != "" {
		w.slack = append(w.slack, body.Text)
	}
	for _, a := range body.Data.Alerts {
		w.heard = append(w.heard, cmp.Or(string(a.Lapse), a.Status)+" "+string(a.Problem)+" "+a.Node+a.ReplicaSet+a.Queue)
		w.senders = append(w.senders, n.name)
	}
	return resp, nil
}

func lowDisk(free uint64) doctor.Node {
	return doctor.Node{Disk: &doctor.Disk{Bytes: 100 << 30, FreeBytes: free}}
}

func unserved(first, n int) *lag.QueueProblems {
	all := &lag.QueueProblems{}
	for i := range n {
		all.Found = append(all.Found, lag.QueueProblem{
			Problem: lag.ProblemNoWorkers, Namespace: "default", Queue: fmt.Sprint("q", first+i), Summary: "no workers are polling",
		})
	}
	return all
}
