package doctorcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/server"
)

// nodesAtOnce limits the nodes that are asked at the same time.
const nodesAtOnce = 16

// examination has the facts of a cluster, and the answers that they come from.
type examination struct {
	facts doctor.Facts
	// code is the exit code if no node has described the cluster.
	code int

	cluster     *v1.DescribeClusterResponse
	store       *v1.DescribeStoreResponse
	rebalancing *v1.DescribeRebalancingResponse
	// endpoints has where each of facts.Members has answered.
	endpoints []cli.Endpoint
}

// examine asks one node about the cluster, and then each node about itself. Whatever fails becomes a fact.
func examine(ctx context.Context, a *cli.App) *examination {
	e := &examination{}
	var entry cli.Endpoint
	err := a.WithAdminNode(func(conn grpc.ClientConnInterface, at cli.Endpoint) error {
		entry = at
		return e.describe(ctx, a, conn)
	})
	if err != nil {
		e.code, e.facts.Unreachable = a.Explain(err)
		return e
	}
	e.facts.Level = e.cluster.GetLevel()
	e.facts.NoStore = cli.NoStore(e.store)
	for _, alert := range e.store.GetAlerts() {
		e.facts.Alerts = append(e.facts.Alerts, doctor.Alert{Mild: alert.GetLevel() == "yellow", ReplicaSet: alert.GetReplicaSet(), Member: alert.GetMember(), Text: alert.GetText(), Code: alert.GetCode()})
	}
	e.facts.Sets = e.sets()
	e.facts.RebalancingOff = e.rebalancing != nil && !e.rebalancing.GetOn()
	e.askNodes(ctx, a, entry)
	e.facts.Now = time.Now()
	return e
}

// sets returns the weight and the load of each replica set that has a target. None has one unless all have answered.
func (e *examination) sets() (all []doctor.Set) {
	for _, s := range e.store.GetReplicaSets() {
		if s.Target == nil {
			continue
		}
		all = append(all, doctor.Set{Name: s.GetName(), Weight: s.GetWeight(), Load: e.rebalancing.GetLoad()[s.GetName()]})
	}
	return all
}

// describe makes its calls together, since each may wait for a node that hangs.
func (e *examination) describe(ctx context.Context, a *cli.App, conn grpc.ClientConnInterface) (err error) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	cluster := v1.NewClusterServiceClient(conn)
	var calls sync.WaitGroup
	calls.Go(func() { e.cluster, err = cluster.DescribeCluster(ctx, &v1.DescribeClusterRequest{}) })
	calls.Go(func() {
		var err error
		if e.store, err = cluster.DescribeStore(ctx, &v1.DescribeStoreRequest{}); err != nil {
			e.facts.StoreError = status.Convert(err).Message()
		}
	})
	calls.Go(func() { e.rebalancing, _ = cluster.DescribeRebalancing(ctx, &v1.DescribeRebalancingRequest{}) }) // The store's alerts explain a failure.
	calls.Wait()
	return err
}

func (e *examination) askNodes(ctx context.Context, a *cli.App, entry cli.Endpoint) {
	nodes := e.cluster.GetNodes()
	e.facts.Members, e.endpoints = make([]doctor.Member, len(nodes)), make([]cli.Endpoint, len(nodes))
	// The address that the user gave is known to work, while the one that its node advertises may not be reachable from here.
	var first doctor.Member
	firstErr := ask(ctx, a, entry, &first)
	host, _ := os.Hostname()
	local := first.Node != nil && first.Node.Host == host
	var asking errgroup.Group
	asking.SetLimit(nodesAtOnce)
	for i, n := range nodes {
		m, at := &e.facts.Members[i], &e.endpoints[i]
		*m = doctor.Member{Name: n.GetName(), Version: n.GetVersion(), MaxLevel: n.GetMaxLevel(), Gone: n.GetState() == "gone", SyncTime: n.GetSyncTime().AsDuration()}
		m.ReplicaSet = n.GetReplicaSet()
		asking.Go(func() error {
			var err error
			switch {
			case m.Gone:
			case e.cluster.GetSelf() == "" || first.Node != nil && first.Node.Name == m.Name:
				*at, m.Node, m.Asked, m.Answered, err = entry, first.Node, first.Asked, first.Answered, firstErr
			case first.Node == nil && e.cluster.GetSelf() == m.Name:
				*at, err = entry, firstErr
			default:
				*at, err = e.askOther(ctx, a, n, local, m)
			}
			if err != nil {
				m.Node, m.Error = nil, err.Error()
			}
			return nil
		})
	}
	_ = asking.Wait() // Errors are facts.
}

// askOther asks a node at the address that it advertises. local says that the cluster's loopback is that of this machine.
func (e *examination) askOther(ctx context.Context, a *cli.App, n *v1.ClusterNode, local bool, m *doctor.Member) (at cli.Endpoint, err error) {
	host, port, _ := net.SplitHostPort(n.GetPublicAddress())
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host, _, _ = net.SplitHostPort(n.GetInternalAddress())
	}
	at.Address = net.JoinHostPort(host, port)
	if server.IsLoopback(at.Address) && !local {
		// Whatever listens there on this machine must not get the key.
		return at, fmt.Errorf("it listens only on %s", at.Address)
	}
	err = ask(ctx, a, at, m)
	if refusal, ok := errors.AsType[*cli.PageError](err); ok && refusal.Reason == reason.AdminOnly {
		number, _ := strconv.Atoi(port)
		at = cli.Endpoint{Address: net.JoinHostPort(host, strconv.Itoa(number+server.AdminPortOffset)), Authority: at.Address}
		if local {
			at.Address = cmp.Or(refusal.Metadata["admin_address"], at.Address)
		}
		err = ask(ctx, a, at, m)
	}
	if err == nil && (m.Node.Name != m.Name || m.Node.ClusterID != e.cluster.GetClusterId()) {
		return cli.Endpoint{}, fmt.Errorf("another node answers at %s", at.Address)
	}
	return at, err
}

// ask fills in what a node says about itself.
func ask(ctx context.Context, a *cli.App, at cli.Endpoint, m *doctor.Member) error {
	m.Asked = time.Now()
	page, err := a.GetPage(ctx, at, doctor.NodePath)
	m.Answered = time.Now()
	if refusal, ok := errors.AsType[*cli.PageError](err); ok && refusal.Status == http.StatusNotFound {
		return fmt.Errorf("%s has no %s: the version is too old, or a proxy hides it", at.Address, doctor.NodePath)
	}
	var n doctor.Node
	if err == nil {
		err = json.Unmarshal(page, &n)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", at.Address, err)
	}
	m.Node = &n
	return nil
}
