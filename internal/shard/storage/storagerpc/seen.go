package storagerpc

import (
	"context"
	"strconv"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// count returns the bucket_count that a client expects, or 0 if it does not say.
func count(ctx context.Context) (n uint32, said string) {
	md, _ := metadata.FromIncomingContext(ctx)
	for _, said = range md.Get(metaBuckets) {
		if said == "" {
			continue
		}
		v, err := strconv.ParseUint(said, 10, 32)
		if err != nil {
			return 0, said
		}
		return uint32(v), said
	}
	return 0, ""
}

// seen returns the storage in the view of a client, according to its bucket_count.
func (s *Server) seen(ctx context.Context) (Storage, error) {
	n, said := count(ctx)
	if said == "" {
		return s.storage, nil
	}
	if n == 0 {
		return nil, differ("bucket_count", said, strconv.Itoa(int(s.storage.BucketCount())), s.storage.ReplicaSet())
	}
	// This is asked even if the client has the count with which this node is configured: the
	// doubling may have ended without this node.
	as, err := s.storage.As(n)
	if err != nil {
		return nil, err
	}
	if n == s.storage.BucketCount() {
		return s.storage, nil
	}
	return as, nil
}

// seenOr is seen for a client that is checked elsewhere.
func (s *Server) seenOr(ctx context.Context) Storage {
	if seen, err := s.seen(ctx); err == nil {
		return seen
	}
	return s.storage
}

func (s *Server) bucketIDs(ctx context.Context, ids []uint32) ([]shard.BucketID, error) {
	seen, err := s.seen(ctx)
	if err != nil {
		return nil, err
	}
	return bucketIDs(seen, ids)
}

// join is seen for a stream, which is counted until leave is called.
func (s *Server) join(ctx context.Context) (seen Storage, leave func(), err error) {
	if seen, err = s.seen(ctx); err != nil {
		return nil, nil, err
	}
	n := seen.BucketCount()
	s.mu.Lock()
	defer s.mu.Unlock()
	// FinishSplit must not lock out routers that still use the old count, so the streams are
	// counted by it.
	s.callers[n]++
	return seen, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.callers[n]--
		s.left[n] = time.Now()
	}, nil
}

// lingers is how long a client that has left, or may have existed before the start, is still
// counted: it may be about to return.
const lingers = 3 * time.Second

// Callers returns the number of streams of clients with a bucket_count. For a while after the last
// one has ended, or after the start, it is at least one.
func (s *Server) Callers(count uint32) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.callers[count]
	// A router that is reconnecting must not be missed, or the split would be finished
	// without it.
	if time.Since(s.left[count]) < lingers || time.Since(s.started) < lingers {
		n = max(n, 1)
	}
	return n
}
