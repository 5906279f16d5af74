package model

import (
	"context"
	"errors"
	"hash/fnv"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// buckets is how many buckets the store has.
const buckets = 4

// cluster is some nodes over one store.
type cluster struct {
	storage  *storage.Storage
	fuse     fuse
	restarts sync.WaitGroup // of killed nodes
	idle     time.Duration  // after which partitions leave memory

	mu    sync.Mutex
	nodes []*node
	epoch byte // in each, partitions belong to other nodes
}

type node struct {
	*frontend.Frontend
	engine *matching.Engine
	store  *mortalStore
}

// node returns one of the nodes for any number.
func (c *cluster) node(i int) *node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[i%len(c.nodes)]
}

func newCluster(open opener, n int, idle time.Duration) (*cluster, error) {
	ctx := context.Background()
	registry := storage.NewRegistry()
	matching.RegisterFunctions(registry)
	s, err := storage.Open(ctx, storage.Options{
		Registry: registry, BucketCount: buckets, ReplicaSet: "main", Logger: slog.New(slog.DiscardHandler),
		OpenEngine: open,
	})
	if err != nil {
		return nil, err
	}
	c := &cluster{storage: s, idle: idle, nodes: make([]*node, n)}
	err = s.Bootstrap(ctx)
	for i := range n {
		if err == nil {
			err = c.start(i)
		}
	}
	return c, err
}

// start puts a new node in the place of one.
func (c *cluster) start(i int) error {
	store := &mortalStore{Storage: c.storage, c: c, node: i}
	r, err := router.New(router.Options{ReplicaSets: []router.ReplicaSet{store}})
	if err != nil {
		return err
	}
	e, err := matching.New(matching.Options{
		Router: r, AutoCreateQueues: true, Partitions: 1, IdleTime: c.idle, Logger: slog.New(slog.DiscardHandler),
		Peers: seenFrom{c, i}, Owns: func(id routing.Partition) bool { return !store.killed.Load() && c.ownerOf(id) == i },
	})
	if err != nil {
		return err
	}
	f, err := frontend.New(frontend.Options{Backend: struct {
		*matching.Engine
		frontend.Services
	}{Engine: e}})
	c.mu.Lock()
	c.nodes[i] = &node{f, e, store}
	c.mu.Unlock()
	return err
}

// restart replaces a node. With kill, the new one begins while the old one still believes that its partitions are its
// own; otherwise it begins after an orderly stop.
func (c *cluster) restart(i int, kill bool) error {
	old := c.node(i)
	if kill {
		if err := c.start(i); err != nil {
			return err
		}
		return old.engine.Stop(context.Background())
	}
	if err := old.engine.Stop(context.Background()); err != nil {
		return err
	}
	return c.start(i)
}

// move gives the partitions to other nodes: to those of the epoch before, or of a new one.
func (c *cluster) move(back bool) {
	c.mu.Lock()
	if back {
		c.epoch--
	} else {
		c.epoch++
	}
	c.mu.Unlock()
	for _, n := range c.nodes {
		n.engine.OwnershipChanged()
	}
}

func (c *cluster) close() error {
	c.fuse.writesLeft.Store(0)
	c.restarts.Wait()
	var err error
	for _, n := range c.nodes {
		err = errors.Join(err, n.engine.Stop(context.Background()))
	}
	return errors.Join(err, c.storage.Close(context.Background()))
}

func (c *cluster) ownerOf(id routing.Partition) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := fnv.New32a()
	_, _ = h.Write(append([]byte(id.Key()), c.epoch))
	return int(h.Sum32() % uint32(len(c.nodes)))
}

// seenFrom is the cluster as one node sees it.
type seenFrom struct {
	*cluster
	self int
}

func (s seenFrom) Owner(id routing.Partition) (v1.MatchingServiceServer, bool, error) {
	i := s.ownerOf(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.nodes[i] == nil { // it is still starting
		return nil, false, reason.New(codes.Unavailable, reason.NotReady, nil, "nobody owns partition %v", id)
	}
	return s.nodes[i].engine, i == s.self, nil
}
