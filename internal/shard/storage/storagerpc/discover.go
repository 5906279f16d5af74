package storagerpc

import (
	"context"

	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func (s *Server) Discover(req *v1.DiscoverRequest, stream grpc.ServerStreamingServer[v1.DiscoverResponse]) error {
	ctx, end, err := s.begin(stream.Context())
	if err != nil {
		return err
	}
	defer end()
	seen, leave, err := s.join(ctx)
	if err != nil {
		return statusOf(err)
	}
	defer leave()
	return statusOf(s.watch(ctx, seen, req.GetOnce(), s.drained, stream.Send))
}

// place is the place of a bucket that a watcher has last reported.
type place struct {
	state shard.State
	peer  string
}

// Watch calls send with the state of this member, and again after every change, until ctx ends or
// send returns an error. It reports a new master immediately, the buckets while this member is the
// master, and something at every heartbeat even without a change. With once set it calls send only
// once. The message belongs to send.
func (s *Server) Watch(ctx context.Context, once bool, send func(*v1.DiscoverResponse) error) error {
	return s.watch(ctx, s.storage, once, nil, send)
}

func (s *Server) watch(ctx context.Context, seen Storage, once bool, stop <-chan struct{}, send func(*v1.DiscoverResponse) error) error {
	w := watcher{s: s, storage: seen}
	beat := cadence.Next(s.opts.Heartbeat)
	master := make(chan struct{}, 1)
	// The function must be quick, so it only sets a flag.
	defer s.storage.WatchMaster(func(engine.Leadership) {
		select {
		case master <- struct{}{}:
		default:
		}
	})()
	counted, _ := seen.(*storage.Counted)
	for due := true; ; {
		if counted != nil {
			// The client's bucket_count may have ended with a split. The stream ends then, so
			// that the router learns of it.
			if err := counted.Check(); err != nil {
				return err
			}
		}
		changed := s.storage.Changed() // taken before the state is read, so that no change can be missed
		resp, news := w.look(changed)
		if news || due {
			if err := send(resp); err != nil {
				return err
			}
		}
		if once {
			return nil
		}
		due = false
		select {
		case <-changed:
		case <-master:
		case <-beat:
			beat = cadence.Next(s.opts.Heartbeat)
			due = true
		case <-stop:
			return s.errStopping()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// watcher determines what has changed since its last report.
type watcher struct {
	s        *Server
	storage  Storage // as the client knows it
	master   string
	term     uint64
	metadata uint64
	noRoom   bool
	told     []place         // by bucket; nil if this member was not the master at the last report
	toldAt   <-chan struct{} // each change of a bucket replaces this channel
}

// look returns a message with what has changed, and reports whether anything has. changed is from Storage.Changed.
func (w *watcher) look(changed <-chan struct{}) (*v1.DiscoverResponse, bool) {
	s := w.s
	master, term, group := s.role()
	n := w.storage.BucketCount()
	resp := &v1.DiscoverResponse{
		Member: s.opts.Member, Master: master, Term: term, Group: group, Shared: s.storage.Status().Shared,
		ReplicaSet: s.storage.ReplicaSet(), ClusterId: s.storage.ClusterID(), BucketCount: n,
	}
	resp.Generation, _ = s.storage.Generation()
	news := master != w.master || term != w.term
	if term != w.term {
		w.told = nil // with a new master, routers need the full state
	}
	w.master, w.term = master, term
	// Only the master knows for certain which buckets are here.
	if master != s.opts.Member || master == "" {
		w.told = nil
		return resp, news
	}
	resp.MetadataSum, resp.NoRoom = s.storage.MetadataSum(), s.storage.NoRoom()
	resp.Placement = s.storage.Placement()    // The sum covers it.
	resp.ShortageBytes = s.storage.Shortage() // The next heartbeat is soon enough.
	resp.LowSpace = resp.GetShortageBytes() > 0
	news = news || resp.GetMetadataSum() != w.metadata || resp.GetNoRoom() != w.noRoom
	w.metadata, w.noRoom = resp.GetMetadataSum(), resp.GetNoRoom()
	if w.told == nil {
		w.told = make([]place, n+1)
		resp.Full = true
		news = true
	} else if changed == w.toldAt {
		return resp, news
	}
	w.toldAt = changed
	for b := shard.BucketID(1); b <= shard.BucketID(n); b++ {
		state, peer := w.storage.BucketState(b)
		now := place{state, peer}
		if now == w.told[b] {
			continue
		}
		w.told[b] = now
		news = true
		// Thousands of buckets in the same state fit into one range.
		if k := len(resp.GetRanges()); k > 0 {
			last := resp.GetRanges()[k-1]
			if last.GetLast() == uint32(b)-1 && last.GetState() == uint32(state) && last.GetPeer() == peer {
				last.Last++
				continue
			}
		}
		resp.Ranges = append(resp.Ranges, &v1.BucketRange{First: uint32(b), Last: uint32(b), State: uint32(state), Peer: peer})
	}
	return resp, news
}
