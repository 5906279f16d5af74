package storagerpc

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// Names of the gRPC metadata in which clients state what they expect.
const (
	metaCluster    = "switchyard-cluster"
	metaBuckets    = "switchyard-buckets"
	metaReplicaSet = "switchyard-replicaset"
	// metaLevel is the highest feature level that the client supports. Those before feature.ExtensibleRows do not send it.
	metaLevel = "switchyard-level"
)

// Server serves one storage. All methods may be called from any goroutine.
type Server struct {
	v1.UnimplementedStorageServiceServer

	opts     ServerOptions
	storage  Storage
	views    chan struct{} // a semaphore for open views
	mapReads chan struct{} // a semaphore for reads of many buckets
	// rebalancer is nil if this node has none.
	rebalancer atomic.Pointer[Rebalancer]

	mu       sync.Mutex
	streams  map[*callStream]struct{}
	callers  map[uint32]int       // number of streams by the bucket_count of their clients
	left     map[uint32]time.Time // when the last of them ended
	started  time.Time
	draining bool
	drained  chan struct{}      // closed when draining begins
	stop     context.Context    // ended by Close
	end      context.CancelFunc // of stop
	running  sync.WaitGroup     // handlers
}

// NewServer makes a server. Close it before its storage.
func NewServer(opts ServerOptions) (*Server, error) {
	if err := opts.setDefaults(); err != nil {
		return nil, err
	}
	s := &Server{
		opts: opts, storage: opts.Storage, views: make(chan struct{}, opts.MaxViews), mapReads: make(chan struct{}, opts.Readers),
		streams: map[*callStream]struct{}{}, callers: map[uint32]int{}, left: map[uint32]time.Time{}, started: time.Now(), drained: make(chan struct{}),
	}
	s.stop, s.end = context.WithCancel(context.Background())
	return s, nil
}

// Register makes r serve the storage. The gRPC server must accept messages of MaxMessage bytes.
func (s *Server) Register(r grpc.ServiceRegistrar) { v1.RegisterStorageServiceServer(r, s) }

// Storage returns what is served.
func (s *Server) Storage() Storage { return s.storage }

// Member returns the id of this member.
func (s *Server) Member() string { return s.opts.Member }

// Drain accepts no more calls, answers those in flight, and then ends all streams in such a way
// that clients know that calls without an answer were not made. It waits until ctx ends.
func (s *Server) Drain(ctx context.Context) error {
	s.mu.Lock()
	// The flag changes under the lock under which begin admits handlers. So no handler can begin
	// once they are being waited for.
	if !s.draining {
		s.draining = true
		close(s.drained)
	}
	s.mu.Unlock()
	done := make(chan struct{})
	go func() { s.running.Wait(); close(done) }()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Server) isDraining() bool {
	select {
	case <-s.drained:
		return true
	default:
		return false
	}
}

// Close ends all streams at once and waits for their handlers.
func (s *Server) Close() {
	s.mu.Lock()
	// Handlers that only wait, such as those of idle views, end when this channel is closed.
	if !s.draining {
		s.draining = true
		close(s.drained)
	}
	s.mu.Unlock()
	s.end()
	s.running.Wait()
}

// begin admits a handler: it checks what the client expects, and returns a context that ends with
// the server. The handler calls end when it is done.
func (s *Server) begin(ctx context.Context) (_ context.Context, end func(), err error) {
	if err := s.check(ctx); err != nil {
		return nil, nil, statusOf(err)
	}
	s.mu.Lock()
	if s.draining {
		s.mu.Unlock()
		return nil, nil, statusOf(s.errStopping())
	}
	s.running.Add(1)
	s.mu.Unlock()
	// Close must not wait for a client, so it ends the context of every handler.
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(s.stop, cancel)
	return ctx, func() {
		stop()
		cancel()
		s.running.Done()
	}, nil
}

// errStopping is the error of a call that was not accepted.
func (s *Server) errStopping() error {
	return &shard.Error{Code: shard.StorageIsDisabled, ReplicaSet: s.storage.ReplicaSet(), Reason: "the node is stopping"}
}

// check compares what the client expects with this member.
func (s *Server) check(ctx context.Context) error {
	md, _ := metadata.FromIncomingContext(ctx)
	// The checks protect the data from nodes with a wrong address in their configuration: rows of
	// another cluster or with another bucket_count would go to the wrong buckets.
	if err := differs(md, metaCluster, "cluster id", s.storage.ClusterID(), s.storage.ReplicaSet()); err != nil {
		return err
	}
	if _, err := s.seen(ctx); err != nil {
		return err
	}
	return differs(md, metaReplicaSet, "replica set", s.storage.ReplicaSet(), s.storage.ReplicaSet())
}

// supported returns the highest feature level that a client supports.
func supported(ctx context.Context) feature.Level {
	var level uint64
	for _, said := range metadata.ValueFromIncomingContext(ctx, metaLevel) {
		level, _ = strconv.ParseUint(said, 10, 32)
	}
	return max(feature.Level(level), feature.Base)
}

// keepsOut refuses the writes of a node that is too old for the cluster. Gossip alone does not stop one that was cut off
// while the level rose: it takes the others for dead, and their partitions for its own.
func (s *Server) keepsOut(supports feature.Level, function string) error {
	if s.opts.Level == nil || supports >= s.opts.Level.Level() || !strings.HasPrefix(function, s.opts.NodeFunctions) {
		return nil
	}
	return &shard.Error{Code: shard.InvalidConfig, ReplicaSet: s.storage.ReplicaSet(),
		Reason: fmt.Sprintf("the cluster is at feature level %d, but this node supports only %d; upgrade it", s.opts.Level.Level(), supports)}
}

func differs(md metadata.MD, key, what, ours, set string) error {
	for _, theirs := range md.Get(key) {
		if theirs != "" && ours != "" && theirs != ours {
			return differ(what, theirs, ours, set)
		}
	}
	return nil
}

func differ(what, theirs, ours, set string) error {
	return &shard.Error{Code: shard.InvalidConfig, ReplicaSet: set,
		Reason: fmt.Sprintf("the caller expects %s %s, this node has %s", what, theirs, ours)}
}
