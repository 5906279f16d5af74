package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// message makes a message about moves.
func (sd *send) message(kind v1.TransferKind, moves []*move) *v1.TransferRequest {
	req := sd.s.message(kind, sd.to)
	req.Items = make([]*v1.TransferRequest_Item, len(moves))
	for i, m := range moves {
		req.Items[i] = &v1.TransferRequest_Item{Bucket: uint32(m.bucket), Transfer: m.row.Transfer, ReadOnly: m.row.State == shard.ReadOnly}
	}
	return req
}

func (s *Storage) message(kind v1.TransferKind, to string) *v1.TransferRequest {
	return &v1.TransferRequest{Kind: kind, From: s.opts.ReplicaSet, To: to, ClusterId: s.ClusterID(), BucketCount: s.opts.BucketCount}
}

// deliver sends a message and returns the response. It repeats the message while the error is
// temporary and the timeout has not run out. failed, if not nil, is called with the error of each
// attempt that is followed by another.
func (s *Storage) deliver(ctx context.Context, req *v1.TransferRequest, timeout time.Duration, failed func(error)) (*v1.TransferResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, messageTime)
	defer cancel()
	first := time.Now()
	for {
		// An attempt without an answer ends with the caller's timeout, which may be much shorter
		// than messageTime.
		try, cancelTry := context.WithTimeout(ctx, max(timeout-time.Since(first), retryPause))
		resp, err := s.opts.Link.Transfer(try, req)
		cancelTry()
		if err == nil && len(resp.GetReplies()) != len(req.GetItems()) {
			return nil, &shard.Error{Code: shard.BucketReceiveData, Destination: req.GetTo(), Reason: "its response does not match the request"}
		}
		if err == nil || !passing(err) && !errors.Is(err, context.DeadlineExceeded) || time.Since(first)+retryPause >= timeout {
			return resp, err
		}
		if failed != nil {
			failed(err)
		}
		if pace.Sleep(ctx, retryPause); ctx.Err() != nil {
			return nil, err
		}
	}
}

// passing reports whether the error of a message may be gone when the message is sent again.
func passing(err error) bool {
	for _, c := range []shard.Code{shard.NonMaster, shard.MissingMaster, shard.UnreachableMaster, shard.UnreachableReplicaSet, shard.MasterNotSynced, shard.NoMajority, shard.Overloaded, shard.OutcomeUnknown,
		// A member that is stopping; soon another one is the master.
		shard.StorageIsDisabled, shard.StoreClosed} {
		if errors.Is(err, c) {
			return true
		}
	}
	return false
}

// lastError returns a function that records the errors of messages, so that operators see why a
// move makes no progress.
func (sd *send) lastError(moves []*move) func(error) {
	return func(err error) {
		sd.s.moving.mu.Lock()
		defer sd.s.moving.mu.Unlock()
		for _, m := range moves {
			m.lastError = err.Error()
		}
	}
}

// note records the replies to a message.
func (sd *send) note(resp *v1.TransferResponse, err error, moves []*move) error {
	if err != nil {
		return err
	}
	sd.s.moving.mu.Lock()
	for _, m := range moves {
		m.lastError = ""
	}
	sd.s.moving.mu.Unlock()
	for i, m := range moves {
		r := resp.GetReplies()[i]
		if r.GetError() != nil {
			sd.abort([]*move{m}, replyError(m.bucket, sd.to, r))
			continue
		}
		// Only the newest reply counts. It says what the destination's log contains, which finish
		// compares with what was sent.
		m.taken = reply(r)
		if m.taken.ReceiverState != shard.ReplyReceiving {
			sd.abort([]*move{m}, &shard.Error{Code: shard.TransferIsOver, Bucket: m.bucket, Destination: sd.to,
				Reason: fmt.Sprintf("transfer %d: the destination reports %v", m.row.Transfer, m.taken.ReceiverState)})
		}
	}
	sd.drop()
	return nil
}

// batch is a message with rows, and the moves of its items.
type batch struct {
	req   *v1.TransferRequest
	moves []*move
	size  int
}

// stream sends the chunks that produce passes to its argument. Reading and sending overlap.
func (sd *send) stream(ctx context.Context, timeout time.Duration, produce func(ctx context.Context, give func(m *move, c *chunkMaker) error) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	batches := make(chan *batch, chunksAhead)
	var produced error
	var group sync.WaitGroup
	// The rows are read on a goroutine of their own, so that the next messages are ready when the
	// network is.
	group.Go(func() {
		defer close(batches)
		var b *batch
		flush := func() error {
			if b == nil {
				return nil
			}
			select {
			case batches <- b:
				b = nil
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		produced = produce(ctx, func(m *move, c *chunkMaker) error {
			if c.empty() {
				return nil
			}
			// The destination refuses a message that names a bucket twice.
			if b != nil && (b.size+len(c.b) > chunkBytes || slices.Contains(b.moves, m)) {
				if err := flush(); err != nil {
					return err
				}
			}
			if b == nil {
				b = &batch{req: sd.s.message(v1.TransferKind_TRANSFER_KIND_CHUNK, sd.to)}
			}
			b.req.Items = append(b.req.Items, &v1.TransferRequest_Item{
				Bucket: uint32(m.bucket), Transfer: m.row.Transfer, Seq: m.given.Chunks, Rows: c.b})
			b.moves = append(b.moves, m)
			b.size += len(c.b)
			m.size += len(c.b)
			m.given.Chunks++
			return nil
		})
		if produced == nil {
			produced = flush()
		}
	})
	// Several messages are in flight at once. Their replies are handled in the order of sending, so
	// that m.taken ends up with the newest one.
	var flights []*flight
	var err error
	land := func() {
		f := flights[0]
		flights = flights[1:]
		<-f.done
		// A failed message is the end of the stage, but the others are still waited for. Otherwise
		// they would be in flight while the moves are being aborted.
		if err != nil {
			return
		}
		if err = sd.note(f.resp, f.err, f.b.moves); err != nil {
			cancel()
			return
		}
		// Only full messages are comparable.
		if sd.pace != nil && f.b.size >= chunkBytes/2 {
			sd.pace.arrived(f.took)
		}
	}
	for b := range batches {
		if err != nil {
			continue // the producer may be waiting to hand over its last batch
		}
		if len(flights) >= window {
			land()
		}
		if err != nil {
			continue
		}
		// This is where copying yields to other traffic. In finish there is no pace, because
		// writes wait.
		if sd.pace != nil {
			sd.pace.wait(ctx, b.size, sd.s.copyRate.Load())
		}
		flights = append(flights, sd.launch(ctx, b, timeout))
	}
	for len(flights) > 0 {
		land()
	}
	group.Wait()
	if err == nil {
		err = produced
	}
	return err
}

// flight is a batch in flight.
type flight struct {
	b    *batch
	done chan struct{} // closed when the fields below are set
	resp *v1.TransferResponse
	err  error
	took time.Duration
}

func (sd *send) launch(ctx context.Context, b *batch, timeout time.Duration) *flight {
	f := &flight{b: b, done: make(chan struct{})}
	go func() {
		defer close(f.done)
		began := time.Now()
		f.resp, f.err = sd.s.deliver(ctx, b.req, timeout, sd.lastError(b.moves))
		f.took = time.Since(began)
	}()
	return f
}
