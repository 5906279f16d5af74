package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

// peekTime bounds the wait for one seed.
const peekTime = 2 * time.Second

// Peek returns the nodes that are alive, by name, without joining them: they do not hear of the caller. It asks the seeds,
// and listens at o.Listen for nodes that miss this one, until they have all had the time to look for it. It returns early
// once it has found a node that is enough. It also finds nodes that do not have o.Secret yet.
func Peek(ctx context.Context, o Options, enough func(Node) bool) ([]Node, error) {
	logger := cmp.Or(o.Logger, slog.Default())
	host, port, err := o.resolver(logger).own(ctx, cmp.Or(o.Listen, "127.0.0.1:0"))
	if err != nil {
		return nil, err
	}
	keys, err := o.keyring()
	if err != nil {
		return nil, err
	}
	p := &peek{enough: enough, nodes: map[string]Node{}}
	own, err := p.open(host, port, keys)
	if err != nil {
		return nil, fmt.Errorf("membership: gossip at %s: %w", o.Listen, err)
	}
	defer func() { _ = own.Shutdown() }()
	plain, err := p.open("127.0.0.1", 0, nil)
	if err != nil {
		return nil, fmt.Errorf("membership: %w", err)
	}
	defer func() { _ = plain.Shutdown() }()

	// The others first have to notice that this node is gone.
	wait := cmp.Or(o.Detection, DefaultDetection)*4/3 + cmp.Or(o.Rejoin, defaultRejoin)
	for round, end := 0, time.Now().Add(wait); ; round++ {
		p.ask(own, o.Seeds)
		if round == 0 && o.Secret != "" {
			p.ask(plain, o.Seeds)
		}
		if nodes, done := p.found(); done || time.Now().After(end) {
			return nodes, nil
		}
		if round == 0 {
			logger.Warn("cluster: listening for nodes that are still running", "for", wait)
		}
		if !pace.Sleep(ctx, min(wait, peekTime/4)) {
			return nil, context.Cause(ctx)
		}
	}
}

type peek struct {
	enough func(Node) bool

	mu    sync.Mutex
	nodes map[string]Node
}

func (p *peek) open(host string, port int, keys *memberlist.Keyring) (*memberlist.Memberlist, error) {
	c := memberlist.DefaultLocalConfig()
	c.BindAddr, c.BindPort, c.LogOutput, c.TCPTimeout = host, port, io.Discard, peekTime
	c.AdvertiseAddr = "127.0.0.1" // It is sent to nobody, but the library insists on one.
	c.Alive, c.Merge, c.Keyring, c.GossipVerifyIncoming = p, p, keys, false
	return memberlist.Create(c)
}

func (p *peek) ask(list *memberlist.Memberlist, seeds []string) {
	if _, done := p.found(); done {
		return
	}
	var asking sync.WaitGroup
	for _, seed := range seeds[:min(len(seeds), maxSeeds)] {
		asking.Go(func() { _, _ = list.Join([]string{seed}) }) // It always fails; see NotifyMerge.
	}
	asking.Wait()
}

func (p *peek) found() (nodes []Node, enough bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	nodes = slices.SortedFunc(maps.Values(p.nodes), func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	return nodes, slices.ContainsFunc(nodes, p.enough)
}

var errPeeking = errors.New("only looking")

// NotifyAlive refuses every node, even the caller's own. So the list that it sends to others is empty.
func (*peek) NotifyAlive(*memberlist.Node) error { return errPeeking }

// NotifyMerge gets the list of another node.
func (p *peek) NotifyMerge(peers []*memberlist.Node) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, peer := range peers {
		if n, err := nodeOf(peer.Name, peer.Meta); err == nil && running(peer) && len(p.nodes) < maxSeeds {
			p.nodes[n.Name] = n
		}
	}
	return errPeeking
}
