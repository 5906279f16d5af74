package storagerpc

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// mapCalls is how many writes of one MapCall are in flight at the same time.
const mapCalls = 512

func (s *Server) Ref(ctx context.Context, req *v1.RefRequest) (*v1.RefResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.RefResponse, error) {
		seen, err := s.seen(ctx)
		if err != nil {
			return nil, err
		}
		return &v1.RefResponse{}, s.storage.Ref(ctx, storage.Ref{
			ID: req.GetId(), Bucket: shard.BucketID(req.GetBucket()), Count: seen.BucketCount(), For: req.GetTimeout().AsDuration(), Extend: req.GetExtend(),
		})
	})
}

// AppendRange appends a bucket to ranges: to the last one, if it is its neighbour in the same
// state.
func AppendRange(ranges []*v1.BucketRange, b shard.BucketID, state shard.State) []*v1.BucketRange {
	if k := len(ranges); k > 0 {
		if last := ranges[k-1]; last.GetLast() == uint32(b)-1 && last.GetState() == uint32(state) {
			last.Last++
			return ranges
		}
	}
	return append(ranges, &v1.BucketRange{First: uint32(b), Last: uint32(b), State: uint32(state)})
}

func (s *Server) Unref(ctx context.Context, req *v1.UnrefRequest) (*v1.UnrefResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.UnrefResponse, error) {
		return &v1.UnrefResponse{}, s.storage.Unref(ctx, req.GetId())
	})
}

func (s *Server) MapCall(req *v1.MapCallRequest, stream grpc.ServerStreamingServer[v1.MapCallResponse]) error {
	ctx, end, err := s.begin(stream.Context())
	if err != nil {
		return err
	}
	defer end()
	seen, err := s.seen(ctx)
	if err != nil {
		return statusOf(err)
	}
	return statusOf(s.runMapCall(ctx, seen, req, stream.Send))
}

// RunMapCall is MapCall within this process. send is called by one goroutine at a time.
func (s *Server) RunMapCall(ctx context.Context, req *v1.MapCallRequest, send func(*v1.MapCallResponse) error) error {
	return s.runMapCall(ctx, s.storage, req, send)
}

func (s *Server) runMapCall(ctx context.Context, seen Storage, req *v1.MapCallRequest, send func(*v1.MapCallResponse) error) error {
	m, err := mapOf(req, seen.BucketCount())
	if err != nil {
		return err
	}
	out := mapReplies{send: send}
	switch kind := req.GetKind(); kind {
	case v1.StorageCallKind_STORAGE_CALL_KIND_READ_LEASED:
		if err := seen.LeaseBarrier(ctx); err != nil {
			return err
		}
		fallthrough
	case v1.StorageCallKind_STORAGE_CALL_KIND_READ, v1.StorageCallKind_STORAGE_CALL_KIND_READ_ANY:
		select {
		case s.mapReads <- struct{}{}:
			defer func() { <-s.mapReads }()
		case <-ctx.Done():
			return ctx.Err()
		}
		err = seen.ReadMap(ctx, m, kind != v1.StorageCallKind_STORAGE_CALL_KIND_READ, out.add)
	case v1.StorageCallKind_STORAGE_CALL_KIND_WRITE:
		if m.Together {
			err = seen.WriteSet(ctx, m, out.add)
		} else {
			err = writeEach(ctx, seen, m, &out)
		}
	default:
		err = &shard.Error{Code: shard.InvalidArguments, Reason: fmt.Sprintf("unknown call kind %v", kind)}
	}
	if err != nil {
		return err
	}
	return out.flush()
}

func mapOf(req *v1.MapCallRequest, count uint32) (*storage.Map, error) {
	m := &storage.Map{Function: req.GetFunction(), Args: req.GetArgs(), Count: count, BucketArgs: req.GetBucketArgs(), Together: req.GetTogether()}
	last := uint32(0)
	for _, g := range req.GetBuckets() {
		if g.GetFirst() <= last || g.GetLast() > count || g.GetFirst() > g.GetLast() {
			return nil, &shard.Error{Code: shard.InvalidArguments, Reason: fmt.Sprintf("buckets %d to %d do not exist or are out of order", g.GetFirst(), g.GetLast())}
		}
		last = g.GetLast()
		for b := g.GetFirst(); b <= last; b++ {
			m.Buckets = append(m.Buckets, shard.BucketID(b))
		}
	}
	return m, nil
}

// mapReplies gathers the outcomes of a MapCall into messages.
type mapReplies struct {
	send    func(*v1.MapCallResponse) error
	results []*v1.StorageResult
	size    int
}

func (o *mapReplies) add(b shard.BucketID, result []byte, err error) error {
	r := &v1.StorageResult{Id: uint64(b)}
	setOutcome(r, result, err)
	size := proto.Size(r)
	if o.size+size > batchBytes {
		if err := o.flush(); err != nil {
			return err
		}
	}
	o.results, o.size = append(o.results, r), o.size+size
	return nil
}

func (o *mapReplies) flush() error {
	if len(o.results) == 0 {
		return nil
	}
	resp := &v1.MapCallResponse{Results: o.results}
	o.results, o.size = nil, 0
	return o.send(resp)
}

// writeEach calls a write function on each bucket, a limited number at a time.
func writeEach(ctx context.Context, seen Storage, m *storage.Map, out *mapReplies) error {
	type outcome struct {
		bucket shard.BucketID
		result []byte
		err    error
	}
	// There is room for the results of everything in flight, so a slow client never blocks the
	// goroutine of the engine that reports them.
	outcomes := make(chan outcome, mapCalls)
	begun := 0
	for ended := range m.Buckets {
		for ; begun < min(ended+mapCalls, len(m.Buckets)); begun++ {
			b, fn, args := m.Buckets[begun], m.Function, m.Args
			if own := m.BucketArgs[uint32(b)]; len(own) > 0 {
				fn, args = storage.Envelope{Function: fn, Args: args, BucketArgs: own}.Encode()
			}
			seen.WriteAsync(b, fn, args, func(result []byte, err error) { outcomes <- outcome{b, result, err} })
		}
		// What is known goes out before a wait, so that less is in doubt if this member is lost.
		if len(outcomes) == 0 {
			if err := out.flush(); err != nil {
				return err
			}
		}
		select {
		case o := <-outcomes:
			if err := out.add(o.bucket, o.result, o.err); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
