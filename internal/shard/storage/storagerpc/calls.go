package storagerpc

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func isReadKind(kind v1.StorageCallKind) bool {
	return kind == v1.StorageCallKind_STORAGE_CALL_KIND_READ || kind == v1.StorageCallKind_STORAGE_CALL_KIND_READ_ANY ||
		kind == v1.StorageCallKind_STORAGE_CALL_KIND_READ_LEASED
}

// read runs a read function on the rows that a call of this kind may see.
func read(ctx context.Context, s Storage, kind v1.StorageCallKind, bucket shard.BucketID, fn string, args []byte) ([]byte, error) {
	switch kind {
	case v1.StorageCallKind_STORAGE_CALL_KIND_READ_LEASED:
		if err := s.LeaseBarrier(ctx); err != nil {
			return nil, err
		}
		fallthrough
	case v1.StorageCallKind_STORAGE_CALL_KIND_READ_ANY:
		return s.ReadAny(ctx, bucket, fn, args)
	}
	return s.Read(ctx, bucket, fn, args)
}

// flight is a call on a server, from its arrival until its result has been sent.
type flight struct {
	st     *callStream
	call   *v1.StorageCall
	until  time.Time // for a read: when its caller gives up; zero for never
	bytes  int64     // that it counts towards the stream's limit
	result v1.StorageResult
	done   func([]byte, error) // f.finish, made once
}

var flights = sync.Pool{New: func() any {
	f := new(flight)
	f.done = f.finish
	return f
}}

// callStream is one stream of Calls on a server. One goroutine receives, the handler's own one
// sends, and a limited number of goroutines run reads.
type callStream struct {
	s       *Server
	storage Storage // as the client knows it
	stream  grpc.BidiStreamingServer[v1.CallsRequest, v1.CallsResponse]
	level   feature.Level // the highest that the client supports
	ctx     context.Context
	wake    chan struct{} // there is something for the sender to do

	mu      sync.Mutex
	room    sync.Cond // signalled when fewer calls or bytes are in flight, or when the stream ends
	calls   int       // in flight: received, and the result has not been passed to gRPC
	bytes   int64
	ready   []*flight // have their results
	spare   []*flight
	reads   []*flight // waiting for a reader
	readers int
	cancels map[uint64]context.CancelFunc // of the reads that are running
	closing bool                          // no more calls are accepted
	workers sync.WaitGroup                // the readers
}

func (s *Server) Calls(stream grpc.BidiStreamingServer[v1.CallsRequest, v1.CallsResponse]) error {
	ctx, end, err := s.begin(stream.Context())
	if err != nil {
		return err
	}
	defer end()
	storage, leave, err := s.join(ctx)
	if err != nil {
		return statusOf(err)
	}
	defer leave()
	// The client waits for this header before it sends calls. If it is refused, it gets an error
	// instead, and knows that nothing was done.
	if err := stream.SendHeader(nil); err != nil {
		return err
	}
	st := &callStream{s: s, storage: storage, stream: stream, level: supported(ctx), ctx: ctx, wake: make(chan struct{}, 1), cancels: map[uint64]context.CancelFunc{}}
	st.room.L = &st.mu
	// The receiver may be waiting for room when the stream ends, and has to be woken.
	stop := context.AfterFunc(ctx, func() {
		st.mu.Lock()
		st.closing = true
		st.room.Broadcast()
		st.mu.Unlock()
	})
	defer stop()
	// The receiver is not one of the workers, for which this handler waits: gRPC ends its Recv only
	// after the handler has returned.
	s.running.Add(1)
	go func() {
		defer s.running.Done()
		st.receive()
	}()
	// gRPC allows one sender and one receiver at a time. This goroutine is the sender, because the
	// stream ends when the handler returns.
	err = st.send()
	st.shut()
	st.workers.Wait()
	return err
}

// shut ends everything that still runs for the stream, because no result can be sent any more.
func (st *callStream) shut() {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.closing = true
	for _, cancel := range st.cancels {
		cancel()
	}
	st.reads = nil
	st.room.Broadcast()
}

// receive starts the calls of the client until the stream ends.
func (st *callStream) receive() {
	for {
		req, err := st.stream.Recv()
		if err != nil {
			st.mu.Lock()
			// What is in flight still gets its result: the client may have closed only its
			// own direction.
			st.closing = true
			st.mu.Unlock()
			st.signal()
			return
		}
		now := time.Now()
		for _, call := range req.GetCalls() {
			if !st.take(call, now) {
				return
			}
		}
		if len(req.GetCancel()) > 0 {
			st.mu.Lock()
			// Only reads can be cancelled. A write that has been proposed may be in the
			// log already.
			for _, id := range req.GetCancel() {
				if cancel := st.cancels[id]; cancel != nil {
					cancel()
				}
			}
			st.mu.Unlock()
		}
	}
}

// take starts one call, once there is room for it. It reports whether more calls are accepted.
func (st *callStream) take(call *v1.StorageCall, now time.Time) bool {
	f, _ := flights.Get().(*flight)
	f.st, f.call = st, call
	f.result.Id = call.GetId()
	f.bytes = int64(len(call.GetArgs())) + callBytes
	f.until = time.Time{}
	st.mu.Lock()
	// While this waits, nothing is read from the stream, and gRPC's flow control makes the client
	// wait too. A call that is larger than the limit is accepted when it is the only one.
	for !st.closing && st.calls > 0 && (st.calls >= st.s.opts.MaxCalls || st.bytes+f.bytes > st.s.opts.MaxBytes) {
		st.room.Wait()
	}
	// The sender sets closing when it hears of a drain, but that may be long after the drain began.
	if st.closing || st.s.isDraining() {
		st.mu.Unlock()
		return false
	}
	st.calls++
	st.bytes += f.bytes
	kind := call.GetKind()
	// Reads wait for the disk, or for other members to confirm the master. On this goroutine, they
	// would hold up the writes behind them.
	if isReadKind(kind) {
		if ms := call.GetTimeoutMs(); ms > 0 {
			f.until = now.Add(time.Duration(ms) * time.Millisecond)
		}
		st.reads = append(st.reads, f)
		if st.readers < st.s.opts.Readers {
			st.readers++
			st.workers.Add(1)
			go st.reader()
		}
		st.mu.Unlock()
		return true
	}
	st.mu.Unlock()
	if kind != v1.StorageCallKind_STORAGE_CALL_KIND_WRITE {
		f.finish(nil, &shard.Error{Code: shard.InvalidArguments, Bucket: shard.BucketID(call.GetBucket()), Reason: fmt.Sprintf("unknown call kind %v", kind)})
		return true
	}
	if err := st.s.keepsOut(st.level, call.GetFunction()); err != nil {
		f.finish(nil, err)
		return true
	}
	// This goroutine alone proposes the stream's writes, so they enter the log in the order in
	// which the client has sent them.
	st.storage.WriteAsync(shard.BucketID(call.GetBucket()), call.GetFunction(), call.GetArgs(), f.done)
	return true
}

// reader runs reads until none are waiting.
func (st *callStream) reader() {
	defer st.workers.Done()
	for {
		st.mu.Lock()
		if len(st.reads) == 0 {
			st.readers--
			st.mu.Unlock()
			return
		}
		f := st.reads[0]
		st.reads = st.reads[1:]
		if len(st.reads) == 0 {
			st.reads = nil
		}
		// A read is cancelled when its caller has given up, so that it does not keep
		// others waiting.
		ctx, cancel := st.ctx, context.CancelFunc(nil)
		if !f.until.IsZero() {
			ctx, cancel = context.WithDeadline(ctx, f.until)
		} else {
			ctx, cancel = context.WithCancel(ctx)
		}
		id := f.call.GetId()
		st.cancels[id] = cancel
		st.mu.Unlock()
		result, err := []byte(nil), ctx.Err()
		if err == nil {
			result, err = read(ctx, st.storage, f.call.GetKind(), shard.BucketID(f.call.GetBucket()), f.call.GetFunction(), f.call.GetArgs())
		}
		cancel()
		st.mu.Lock()
		delete(st.cancels, id)
		st.mu.Unlock()
		f.finish(result, err)
	}
}

// finish passes the outcome of a call to the sender. For a write, the engine calls it.
func (f *flight) finish(result []byte, err error) {
	setOutcome(&f.result, result, err)
	size := int64(len(f.result.GetResult()))
	// Errors count too, or many long ones would add up to a message that ends the stream.
	if err != nil {
		size = int64(proto.Size(f.result.GetError()))
	}
	st := f.st
	f.call = nil // the arguments are not needed any more
	st.mu.Lock()
	st.bytes += size
	f.bytes += size
	st.ready = append(st.ready, f)
	st.mu.Unlock()
	st.signal()
}

func (st *callStream) signal() {
	select {
	case st.wake <- struct{}{}:
	default:
	}
}

// send sends results until the stream ends: because the client has ended it or is gone, or because
// the server is stopping and has answered everything.
func (st *callStream) send() error {
	var resp v1.CallsResponse
	drained := st.s.drained
	for {
		st.mu.Lock()
		batch := st.ready
		st.ready, st.spare = st.spare[:0], nil
		over := st.closing && st.calls == 0
		st.mu.Unlock()
		if len(batch) == 0 {
			if over {
				// This error tells the client that calls without a result were not accepted, so it
				// can repeat them elsewhere, writes included.
				if drained == nil {
					return statusOf(st.s.errStopping())
				}
				return nil // the client has ended it
			}
			select {
			case <-st.wake:
			case <-st.ctx.Done():
				return statusOf(st.ctx.Err())
			// From now on no call is accepted, but those in flight still get their results.
			case <-drained:
				drained = nil
				st.mu.Lock()
				st.closing = true
				st.room.Broadcast()
				st.mu.Unlock()
			}
			continue
		}
		// Everything that was finished while the last message was being written goes into the next
		// one, up to a limit.
		for rest := batch; len(rest) > 0; {
			n, size := 0, 0
			for n < len(rest) && n < batchCalls && (n == 0 || size+int(rest[n].bytes) <= batchBytes) {
				size += int(rest[n].bytes)
				resp.Results = append(resp.Results, &rest[n].result)
				n++
			}
			if err := st.stream.Send(&resp); err != nil {
				return err
			}
			resp.Results = resp.Results[:0]
			// Send has encoded the results, so their memory can be used again.
			st.release(rest[:n])
			rest = rest[n:]
		}
		clear(batch)
		st.mu.Lock()
		st.spare = batch[:0]
		st.mu.Unlock()
	}
}

// release removes calls from the accounts whose results have been sent, and makes room for others.
func (st *callStream) release(sent []*flight) {
	var bytes int64
	for _, f := range sent {
		bytes += f.bytes
		// Results can be large, and must not be kept alive by the pool.
		f.result.Result, f.result.Error = nil, nil
		f.st = nil
		flights.Put(f)
	}
	st.mu.Lock()
	st.calls -= len(sent)
	st.bytes -= bytes
	st.room.Broadcast()
	st.mu.Unlock()
}

// setOutcome puts the outcome of a function into a message.
func setOutcome(r *v1.StorageResult, result []byte, err error) {
	if err != nil {
		result = nil
	}
	r.Result, r.Error = result, storage.EncodeError(err)
}
