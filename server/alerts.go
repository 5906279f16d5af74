package server

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/cluster/alerts"
	"github.com/switchyard-dev/switchyard/internal/console"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/gateway"
	"github.com/switchyard-dev/switchyard/internal/net/port"
	"github.com/switchyard-dev/switchyard/internal/node"
	"github.com/switchyard-dev/switchyard/internal/node/serverhook"
)

const (
	// alertsFile is the default of alerts.state_file, in the data directory.
	alertsFile = "alerts.json"
	// longUnready is longer than an election, or the start of a healthy node.
	longUnready = 10 * time.Second
	// watchStopTime bounds the wait for what watches the node, which may hang with its disk or its store.
	watchStopTime = 2 * time.Second
)

// openAlerts makes the monitor. Every node has one, because the sender asks those without receivers too.
func (s *Server) openAlerts(gate gateway.Gate, test serverhook.Options) error {
	c := s.config
	if _, err := c.Alerts.secrets(); err != nil {
		return err
	}
	host, _ := os.Hostname()
	n := watchedNode{s: s, gate: gate}
	o := alerts.Options{
		Name: cmp.Or(c.Node.Name, host), Cluster: c.Cluster.ID, Console: s.consoleLink(host), File: c.Alerts.StateFile,
		Network: test.Network, Clock: gate.Clock, Logger: s.logger,
	}
	if o.File == "" && c.has(RoleStorage) && !c.Memory && !c.onPostgres() && test.Disk.Files == nil {
		o.File = filepath.Join(c.DataDir, alertsFile)
	}
	if member, ok := s.core.(*node.Member); ok {
		n.neighbours = member.Neighbours
	}
	o.Node = n
	s.alerts = alerts.New(o, c.Alerts.settings())
	return nil
}

// answerNeighbours lets other nodes ask this one, which must have looked at its status.
func (s *Server) answerNeighbours() {
	if member, ok := s.core.(*node.Member); ok {
		member.Neighbours.Attach(answerer{s.alerts, s})
	}
}

// inBackground runs something that watches the node, until ctx ends or stop is called.
func inBackground(ctx context.Context, watch func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		watch(ctx)
	}()
	return func() {
		cancel()
		select {
		case <-ended:
		case <-time.After(watchStopTime):
		}
	}
}

// consoleLink returns the URL at which people on other machines find the console, or nothing.
func (s *Server) consoleLink(hostname string) string {
	c := s.config
	if c.Console.URL != "" {
		return c.Console.origin() + console.Root
	}
	scheme, rest, on := strings.Cut(s.ConsoleURL(), "://")
	address := strings.TrimSuffix(rest, console.Root)
	if !on || !anyHost(address) {
		return s.ConsoleURL()
	}
	_, number, _ := net.SplitHostPort(address)
	return scheme + "://" + net.JoinHostPort(cmp.Or(port.Host(c.Advertise), port.Host(c.Cluster.Advertise), hostname), number) + console.Root
}

// watchedNode implements alerts.Node.
type watchedNode struct {
	s          *Server
	gate       gateway.Gate
	neighbours *node.Neighbours // nil for a single node
}

// queueJudge is a core with queues.
type queueJudge interface {
	QueueProblems(ctx context.Context, lateAfter time.Duration) *lag.QueueProblems
	LastEviction() time.Time
}

var _, _ queueJudge = (*node.Single)(nil), (*node.Member)(nil)

func (n watchedNode) Report(ctx context.Context) alerts.Report {
	r := alerts.Report{Node: n.s.facts(n.gate)}
	if judge, ok := n.s.core.(queueJudge); ok {
		r.Queues = judge.QueueProblems(ctx, cmp.Or(n.s.current.Load().Alerts.LateAfter, defaultLateAfter))
	}
	return r
}

func (n watchedNode) Ready() bool { return n.s.Ready() == nil }

func (n watchedNode) ClockAhead() time.Duration { return n.s.clockAhead() }

func (n watchedNode) DescribeStore(ctx context.Context) (*v1.DescribeStoreResponse, error) {
	cluster := n.s.core.Cluster()
	if cluster == nil {
		return nil, errors.New("the node has no store")
	}
	return cluster.DescribeStore(ctx, &v1.DescribeStoreRequest{})
}

func (n watchedNode) Peers() []string {
	if n.neighbours == nil {
		return nil
	}
	return n.neighbours.Names()
}

func (n watchedNode) HasData(peer string) bool { return n.neighbours.HasData(peer) }

func (n watchedNode) Call(ctx context.Context, peer string, message []byte) ([]byte, error) {
	return n.neighbours.Exchange(ctx, peer, message)
}

// answerer implements node.Answerer.
type answerer struct {
	*alerts.Monitor
	s *Server
}

func (a answerer) LongUnready() string {
	since := a.s.unreadySince.Load()
	err := a.s.Ready()
	if err == nil || since == nil || time.Since(*since) < longUnready || a.s.AwaitsRestore() {
		return ""
	}
	return err.Error()
}

// answerTime is what a test leaves of its caller's time, so that a receiver that hangs does not hide the others.
const answerTime = 500 * time.Millisecond

func (o operators) TestAlerts(ctx context.Context, _ *v1.TestAlertsRequest) (*v1.TestAlertsResponse, error) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-min(answerTime, time.Until(deadline)/4)))
		defer cancel()
	}
	resp := &v1.TestAlertsResponse{Node: o.server.config.Node.Name}
	for _, r := range o.server.alerts.Test(ctx) {
		receiver := &v1.TestAlertsResponse_Receiver{Name: r.Receiver, Origin: r.Origin, Status: int32(r.Status), Duration: durationpb.New(r.Took)}
		if r.Err != nil {
			receiver.Error = strings.ToValidUTF8(r.Err.Error(), "?")
		}
		resp.Receivers = append(resp.Receivers, receiver)
	}
	return resp, nil
}
