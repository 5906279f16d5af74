package node

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/gateway"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/peers"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/network"
)

const (
	linkPort   = 1
	gossipPort = 2
)

// linkedNode has the parts of a node that find the ring: gossip, the port, the watcher and the peers.
type linkedNode struct {
	host    *network.Host
	members *membership.Membership
	peers   *peers.Peers
	// closePort also stops the watcher, so only gossip goes on.
	closePort func()
}

type linkedCluster struct {
	network *network.Network
	a, b, c *linkedNode
}

func newLinkedCluster(t *testing.T, level feature.Level) *linkedCluster {
	start := time.Now()
	c := &linkedCluster{network: network.New(func() time.Duration { return time.Since(start) }, time.Millisecond, 1)}
	t.Cleanup(func() { time.Sleep(time.Minute) }) // for the goroutines of gossip
	c.a = c.start(t, "a", "10.0.0.1", level)
	c.b = c.start(t, "b", "10.0.0.2", level)
	c.c = c.start(t, "c", "10.0.0.3", level)
	time.Sleep(10 * time.Second)
	require.Equal(t, []string{"abc"}, c.owners(time.Second, c.a, c.b, c.c))
	return c
}

func (c *linkedCluster) start(t *testing.T, name, ip string, level feature.Level) *linkedNode {
	logger := slog.New(slog.DiscardHandler)
	n := &linkedNode{host: c.network.Host(netip.MustParseAddr(ip))}
	gossip, err := n.host.Gossip(gossipPort)
	require.NoError(t, err)
	o := membership.Options{Listen: n.host.Address(gossipPort), Transport: gossip, Logger: logger, Self: membership.Node{
		Name: name, ClusterID: "c", Roles: membership.Matching | membership.Storage, InternalAddress: n.host.Address(linkPort),
		Spread: membership.Spread{Known: true}, Levels: membership.Levels{Max: feature.Newest, Current: level},
	}}
	if c.a != nil {
		o.Seeds = []string{c.a.members.Address()}
	}
	n.members, err = membership.Start(t.Context(), o)
	require.NoError(t, err)
	security, err := newTransport(certs.Files{}, nil, nil, logger)
	require.NoError(t, err)
	n.peers, err = peers.New(peers.Options{Members: n.members, Credentials: security.creds, Logger: logger})
	require.NoError(t, err)
	listener, err := n.host.Listen(n.host.Address(linkPort))
	require.NoError(t, err)
	server := gateway.NewPeerServers(logger).Streams
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = server.Serve(listener) })
	running.Go(func() { watchLinks(ctx, n.members, security.through(n.host.Dial), Options{}.silence(), logger) })
	n.closePort = func() {
		cancel()
		_ = listener.Close()
		server.Stop()
		running.Wait()
	}
	t.Cleanup(func() {
		n.closePort()
		require.NoError(t, n.peers.Close())
		require.NoError(t, n.members.Close())
	})
	return n
}

// owners returns the sets of owners that some nodes find during a time.
func (c *linkedCluster) owners(during time.Duration, at ...*linkedNode) (found []string) {
	for began := time.Now(); time.Since(began) < during; time.Sleep(100 * time.Millisecond) {
		for _, n := range at {
			var names []string
			for i := range 30 {
				names = append(names, n.peers.OwnerName(routing.Root("default", fmt.Sprint("q", i))))
			}
			slices.Sort(names)
			found = append(found, strings.Join(slices.Compact(names), ""))
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

func (c *linkedCluster) deafen(effect network.Effect) (heal func()) {
	return c.network.Inject(
		network.Fault{From: c.b.host, To: c.a.host, Effect: effect, Port: linkPort},
		network.Fault{From: c.c.host, To: c.a.host, Effect: effect, Port: linkPort},
	)
}

func TestRing_leavesOutANodeThatNobodyCanCall(t *testing.T) {
	for name, effect := range map[string]network.Effect{"silent": network.Silence, "refused": network.Refuse, "closed": network.AcceptAndClose} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newLinkedCluster(t, feature.Sixth)
				heal := c.deafen(effect)
				time.Sleep(4500 * time.Millisecond)
				require.Equal(t, []string{"bc"}, c.owners(20*time.Second, c.a, c.b, c.c), "the ring keeps an unreachable owner")
				require.Less(t, reachOf(c.a.members.View(), "a"), reachOf(c.b.members.View(), "b"))
				require.Equal(t, 2, brokenOutside(c.a.members.View(), "a", "its own"))
				require.Equal(t, 1, brokenOutside(c.a.members.View(), "b", "its own"))
				heal()
				require.Equal(t, []string{"bc"}, c.owners(25*time.Second, c.a, c.b, c.c), "it may fail again")
				time.Sleep(10 * time.Second)
				require.Equal(t, []string{"abc"}, c.owners(time.Second, c.a, c.b, c.c))
			})
		})
	}
}

func TestRing_leavesOutBothEndsOfABrokenLink(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newLinkedCluster(t, feature.Sixth)
		c.network.Inject(network.Fault{From: c.a.host, To: c.b.host, Effect: network.Silence})
		time.Sleep(4500 * time.Millisecond)
		require.Equal(t, []string{"c"}, c.owners(20*time.Second, c.a, c.b, c.c))
	})
}

func TestRing_staysWholeBelowItsFeatureLevel(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newLinkedCluster(t, feature.Fifth)
		c.deafen(network.Refuse)
		require.Equal(t, []string{"abc"}, c.owners(10*time.Second, c.a, c.b, c.c))
	})
}

func TestRing_leavesANodeThatDoesNotRunToGossip(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newLinkedCluster(t, feature.Sixth)
		c.a.closePort()
		require.Equal(t, []string{"abc"}, c.owners(10*time.Second, c.b, c.c))
		require.True(t, c.b.members.Self().Links.Missed.Has("a"))
	})
}

func TestRing_outlastsShortFaults(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newLinkedCluster(t, feature.Sixth)
		for _, effect := range slices.Repeat([]network.Effect{network.Silence, network.Refuse}, 5) {
			time.AfterFunc(1400*time.Millisecond, c.deafen(effect))
			require.Equal(t, []string{"abc"}, c.owners(5300*time.Millisecond, c.a, c.b, c.c))
		}
	})
}
