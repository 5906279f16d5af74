package membership

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// peekTime bounds the wait for one seed.
const peekTime = 2 * time.Second

// Peek returns the nodes that the seeds know to be alive, without joining them: they do not hear of the caller. A node may
// be listed more than once. Seeds that do not answer are no error.
func Peek(seeds []string, secret string) ([]Node, error) {
	var p peek
	c := memberlist.DefaultLocalConfig()
	c.BindAddr, c.BindPort, c.LogOutput, c.TCPTimeout = "127.0.0.1", 0, io.Discard, peekTime
	c.Alive, c.Merge, c.SecretKey = &p, &p, secretKey(secret)
	list, err := memberlist.Create(c)
	if err != nil {
		return nil, err
	}
	var asking sync.WaitGroup
	for _, seed := range seeds[:min(len(seeds), maxSeeds)] {
		asking.Go(func() { _, _ = list.Join([]string{seed}) }) // It always fails; see NotifyMerge.
	}
	asking.Wait()
	err = list.Shutdown()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.nodes, err
}

type peek struct {
	mu    sync.Mutex
	nodes []Node
}

var errPeeking = errors.New("only looking")

// NotifyAlive refuses every node, even the caller's own. So the list that it sends to the seeds is empty.
func (*peek) NotifyAlive(*memberlist.Node) error { return errPeeking }

// NotifyMerge gets the list of a seed.
func (p *peek) NotifyMerge(peers []*memberlist.Node) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, peer := range peers {
		if n, err := nodeOf(peer.Name, peer.Meta); err == nil && running(peer) {
			p.nodes = append(p.nodes, n)
		}
	}
	return errPeeking
}
