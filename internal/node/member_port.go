package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/gateway"
	"github.com/switchyard-dev/switchyard/internal/net/port"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

// probeTime bounds a starting node's attempt to connect to the storage nodes.
const probeTime = 5 * time.Second

// warnUnfitEvery is how often an inactive node logs the cause. The first one may have been temporary.
const warnUnfitEvery = 30 * time.Second

// serve begins to accept connections from other nodes.
func (n *Member) serve(security transport) (err error) {
	conns := n.config.MaxConns
	n.port, err = port.New(port.Options{
		Listener: n.Listener, Tag: &gateway.Listener{}, TLS: security.server, HelloTimeout: gateway.HelloTimeout,
		MaxConns: conns, MaxConnsPerAddress: conns, MaxUnauthenticated: gateway.MinUnauthenticated, Logger: n.logger.With("listener", "cluster.listen"),
	})
	if err != nil {
		return err
	}
	n.port.HTTP1().Close()
	n.served.Go(func() { _ = n.servers.Streams.Serve(n.port.Link()) }) // It ends as the other one does.
	n.served.Go(func() {
		// Without the port the others count on a node that they cannot reach.
		if err := n.grpc.Serve(n.port.HTTP2()); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			n.deaf.Store(new(reason.New(codes.Internal, reason.Internal, nil, "the port for other nodes was closed: %v", err)))
		}
	})
	return nil
}

// checkFit returns why the node must not take partitions. Gossip needs only the secret, so it also
// lets in a node whose certificate the others reject.
func (n *Member) checkFit(ctx context.Context, security transport, nodes []membership.Node) error {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(o membership.Node) bool { return !o.Roles.Has(membership.Storage) })
	if len(nodes) == 0 {
		n.unfit.Store(nil)
		return errors.New("waiting for a node with the storage role")
	}
	err := security.reachMost(ctx, n.config.Name, nodes)
	if err == nil && n.config.Roles.Has(membership.Matching) {
		err = security.checkHost(port.Host(n.Address()))
	}
	if err == nil {
		n.unfit.Store(nil)
		return nil
	}
	n.unfit.Store(&err)
	if ctx.Err() == nil && time.Since(n.warnedUnfit) >= warnUnfitEvery {
		n.warnedUnfit = time.Now()
		n.logger.Warn("this node stays inactive until it can work with the other nodes", "err", err)
	}
	return err
}

// checkHost returns an error if nodes that connect to host would reject this node's certificate.
func (t transport) checkHost(host string) error {
	if !t.secure {
		return nil
	}
	own, err := t.source.Leaf()
	if err == nil {
		err = own.VerifyHostname(host)
	}
	if err != nil {
		return fmt.Errorf("other nodes cannot connect to this one; check cluster.tls and cluster.advertise: %w", err)
	}
	return nil
}

// votesOf weighs a storage node. A failed handshake does not tell which side is misconfigured, so
// the majority decides, and those that are already active win a tie.
func votesOf(n membership.Node) int {
	if n.Start == membership.NotYet {
		return 2
	}
	return 3
}

// reachMost returns nil as soon as nodes with half of the votes have answered.
func (t transport) reachMost(ctx context.Context, self string, nodes []membership.Node) (err error) {
	var probing sync.WaitGroup
	defer probing.Wait()
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	type answer struct {
		node membership.Node
		err  error
	}
	answers := make(chan answer, len(nodes))
	all, reached := 0, 0
	for _, n := range nodes {
		all += votesOf(n)
		if n.Name == self {
			answers <- answer{node: n}
		} else {
			probing.Go(func() { answers <- answer{n, t.probe(ctx, n.InternalAddress)} })
		}
	}
	for range nodes {
		if a := <-answers; a.err != nil {
			err = fmt.Errorf("this node cannot connect to most storage nodes; check cluster.tls and the network; node %s: %s",
				a.node.Name, status.Convert(a.err).Message())
		} else if reached += votesOf(a.node); 2*reached >= all {
			return nil
		}
	}
	return err
}

// probe makes a call, because in TLS 1.3 a client learns only after its handshake that it was rejected.
func (t transport) probe(ctx context.Context, address string) error {
	conn, err := grpc.NewClient("passthrough:///"+address, t.dial...)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
	if status.Code(err) == codes.Unimplemented {
		return nil // Any answer will do.
	}
	return err
}
