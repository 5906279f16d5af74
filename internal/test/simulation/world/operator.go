package world

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

// operator has a plain connection to each node, from the clients' machine.
type operator struct {
	w     *world
	conns []*grpc.ClientConn
}

func newOperator(w *world) *operator {
	o := &operator{w: w}
	pauses := backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.5, Jitter: 0.2, MaxDelay: time.Second}
	for _, n := range w.nodes {
		conn, err := grpc.NewClient("passthrough:///"+n.host.Address(publicPort),
			grpc.WithContextDialer(w.clients.Dial), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDisableRetry(),
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: time.Second}))
		w.must(err)
		o.conns = append(o.conns, conn)
	}
	return o
}

// any returns the connection to a random node, which may be down.
func (o *operator) any() *grpc.ClientConn { return o.conns[rand.IntN(len(o.conns))] }

func (o *operator) cluster() v1.ClusterServiceClient { return v1.NewClusterServiceClient(o.any()) }

func (o *operator) queues() v1.QueueServiceClient { return v1.NewQueueServiceClient(o.any()) }

func (o *operator) tasks() v1.TaskServiceClient { return v1.NewTaskServiceClient(o.any()) }

// whole returns an error unless all nodes agree that each of them votes and nothing is wrong.
func (o *operator) whole(ctx context.Context) error {
	for i, conn := range o.conns {
		store, err := v1.NewClusterServiceClient(conn).DescribeStore(ctx, &v1.DescribeStoreRequest{})
		if err != nil {
			return fmt.Errorf("%s: %w", o.w.nodes[i].name, err)
		}
		voters := 0
		for _, set := range store.ReplicaSets {
			for _, m := range set.Members {
				if m.GetVoter() {
					voters++
				}
			}
		}
		if store.Level != "green" || voters != len(o.conns) {
			return fmt.Errorf("%s sees %d voters and the level %s: %v", o.w.nodes[i].name, voters, store.Level, store.Alerts)
		}
	}
	return nil
}

// checkStore returns an error unless each bucket has one owner, whose members have the same rows.
func (o *operator) checkStore(ctx context.Context) error {
	responses, err := o.cluster().CheckStore(ctx, &v1.CheckStoreRequest{})
	var findings []*v1.StoreFinding
	for err == nil {
		var r *v1.CheckStoreResponse
		r, err = responses.Recv()
		findings = append(findings, r.GetFindings()...)
		// Rows that could not be compared are only a warning.
		if r.GetSummary().GetOk() && !slices.ContainsFunc(findings, notChecked) {
			return nil
		}
	}
	if err == io.EOF {
		return fmt.Errorf("the check has found %v", findings)
	}
	return err
}

func notChecked(f *v1.StoreFinding) bool { return f.GetKind() == "not_checked" }

// setMember adds a node to its replica set or removes it, and returns when that is acknowledged.
func (o *operator) setMember(n *node, member bool) {
	err := repeat(patience, func(ctx context.Context) (err error) {
		cluster := o.cluster()
		if member {
			_, err = cluster.AddReplica(ctx, &v1.AddReplicaRequest{ReplicaSet: setName(n.set), Node: n.name})
		} else {
			_, err = cluster.RemoveReplica(ctx, &v1.RemoveReplicaRequest{ReplicaSet: setName(n.set), Node: n.name})
		}
		// An earlier try may have done it.
		if master, _ := o.w.master(n.set); err != nil && master != nil && master != n && master.lists(n) == member {
			return nil
		}
		return err
	})
	if err != nil {
		o.w.fail(verdict.Unsettled, "%s cannot be replaced: %v", n.name, err)
	}
}

// lists reports whether the node's last status has another one as a member.
func (n *node) lists(other *node) bool {
	return slices.ContainsFunc(n.server.status.Members, func(m engine.Member) bool { return m.ID == other.name })
}
