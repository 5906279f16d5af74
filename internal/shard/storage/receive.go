package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// defaultMaxReceiving is how many buckets may be RECEIVING at the same time.
const defaultMaxReceiving = 4096

// Receive handles a message about transfers from another replica set. Only the master answers. An
// error concerns the whole message; otherwise each item has its own reply. Receive may be called
// from any goroutine, and with the same message more than once.
func (s *Storage) Receive(ctx context.Context, req *v1.TransferRequest) (*v1.TransferResponse, error) {
	if err := s.checkMessage(req); err != nil {
		return nil, err
	}
	if err := s.Fenced(); err != nil && req.GetKind() != v1.TransferKind_TRANSFER_KIND_ASK {
		return nil, err
	}
	bringsRows := req.GetKind() == v1.TransferKind_TRANSFER_KIND_PREPARE || req.GetKind() == v1.TransferKind_TRANSFER_KIND_CHUNK
	if bringsRows && s.masterIsFull() {
		return nil, s.errDiskFull(0)
	}
	// All but one kind change the state of buckets, and do so through the log. So a new master knows what
	// this one has confirmed.
	var out []stepOutcome
	var err error
	switch req.GetKind() {
	case v1.TransferKind_TRANSFER_KIND_PREPARE:
		out, err = s.receivePrepare(ctx, req)
	case v1.TransferKind_TRANSFER_KIND_CHUNK:
		out, err = s.receiveChunks(ctx, req)
	case v1.TransferKind_TRANSFER_KIND_COMMIT:
		out, err = s.receiveCommit(ctx, req)
	case v1.TransferKind_TRANSFER_KIND_DROP:
		out, err = s.proposeItems(ctx, shard.EventDrop, req)
	case v1.TransferKind_TRANSFER_KIND_ASK:
		return s.receiveAsk(ctx, req)
	default:
		err = &shard.Error{Code: shard.InvalidArguments, Reason: fmt.Sprintf("unknown message kind %d", req.GetKind())}
	}
	if err != nil {
		return nil, err
	}
	resp := &v1.TransferResponse{Replies: make([]*v1.TransferResponse_Reply, len(out))}
	for i, o := range out {
		it := req.GetItems()[i]
		// That a transfer is over is an answer, not an error: the reply says how it has ended, and
		// the source acts on that.
		if o.err != nil && !errors.Is(o.err, shard.TransferIsOver) {
			resp.Replies[i] = errorReply(o.err)
			continue
		}
		row := o.row
		if o.err != nil {
			row = s.BucketRow(shard.BucketID(it.GetBucket())) // it says how the transfer has ended
		}
		r := row.Reply(it.GetTransfer())
		resp.Replies[i] = &v1.TransferResponse_Reply{ReceiverState: uint32(r.ReceiverState), Transfer: r.Transfer,
			Chunks: r.Taken.Chunks, Rows: r.Taken.Rows, Sum: r.Taken.Sum}
	}
	return resp, nil
}

func (s *Storage) checkMessage(req *v1.TransferRequest) error {
	bad := func(code shard.Code, format string, args ...any) error {
		return &shard.Error{Code: code, ReplicaSet: s.opts.ReplicaSet, Reason: fmt.Sprintf(format, args...)}
	}
	// Nodes can be given the addresses of another cluster by mistake. Its buckets have the same
	// numbers, so without these checks its rows would be accepted.
	switch {
	case req.GetTo() != s.opts.ReplicaSet:
		return bad(shard.NoSuchReplicaSet, "the message is for replica set %q", req.GetTo())
	case req.GetFrom() == "" || len(req.GetFrom()) > maxNameLength:
		return bad(shard.InvalidArguments, "the message has no sender")
	case req.GetFrom() == s.opts.ReplicaSet:
		return bad(shard.MoveToSelf, "the message is from this replica set")
	case req.GetBucketCount() != s.opts.BucketCount && req.GetKind() != v1.TransferKind_TRANSFER_KIND_ASK:
		return bad(shard.InvalidConfig, "the message is from a cluster with bucket_count %d, but this one has %d", req.GetBucketCount(), s.opts.BucketCount)
	case req.GetClusterId() != "" && s.ClusterID() != "" && req.GetClusterId() != s.ClusterID():
		return bad(shard.InvalidConfig, "the message is from cluster %s, but this is %s", req.GetClusterId(), s.ClusterID())
	case len(req.GetItems()) > maxList:
		return bad(shard.InvalidArguments, "the message lists %d buckets; the limit is %d", len(req.GetItems()), maxList)
	}
	// The rows decide which keys a bucket number stands for, and they may have another count than the configuration.
	if _, err := s.As(req.GetBucketCount()); err != nil {
		return err
	}
	seen := make(map[uint32]bool, len(req.GetItems()))
	for _, it := range req.GetItems() {
		if _, _, err := s.aim(req.GetBucketCount(), shard.BucketID(it.GetBucket())); err != nil {
			return err
		}
		if seen[it.GetBucket()] {
			return bad(shard.InvalidArguments, "the message names bucket %d twice", it.GetBucket())
		}
		seen[it.GetBucket()] = true
	}
	// This spares a command that would be refused. If mastership is lost right afterwards, the
	// command is refused by the engine.
	if st := s.Status().State; st != engine.Master {
		return bad(shard.NonMaster, "this member is %v", st)
	}
	return nil
}

func (s *Storage) proposeItems(ctx context.Context, kind shard.EventKind, req *v1.TransferRequest) ([]stepOutcome, error) {
	st := step{kind: kind, peer: req.GetFrom(), items: make([]stepItem, len(req.GetItems()))}
	for i, it := range req.GetItems() {
		st.items[i] = stepItem{bucket: shard.BucketID(it.GetBucket()), transfer: it.GetTransfer(), readOnly: it.GetReadOnly(), taken: takenOf(it)}
	}
	out, err := s.propose(ctx, st)
	if err == nil {
		// As long as the source sends messages, the bucket is not asked about; see heardTime.
		s.recovery.heard(st.items)
	}
	return out, err
}

func (s *Storage) receivePrepare(ctx context.Context, req *v1.TransferRequest) ([]stepOutcome, error) {
	if s.Locked() {
		return nil, &shard.Error{Code: shard.ReplicaSetIsLocked, ReplicaSet: s.opts.ReplicaSet}
	}
	// After a restart, the router may not have found the source's nodes yet, although this replica
	// set remembers it.
	if s.opts.Link != nil && !slices.Contains(s.opts.Link.ReplicaSets(), req.GetFrom()) && !slices.Contains(s.KnownReplicaSets(), req.GetFrom()) {
		return nil, &shard.Error{Code: shard.NoSuchReplicaSet, ReplicaSet: s.opts.ReplicaSet, Reason: fmt.Sprintf("unknown replica set %q", req.GetFrom())}
	}
	// Messages that arrive at the same time may exceed the limit a little. It only has to bound the
	// space that unfinished moves can take.
	if n := s.BucketCounts()[shard.Receiving] + len(req.GetItems()); n > s.opts.MaxReceiving {
		return nil, &shard.Error{Code: shard.TooManyReceiving, ReplicaSet: s.opts.ReplicaSet, Reason: fmt.Sprintf("%d would be in transit; the limit is %d", n, s.opts.MaxReceiving)}
	}
	return s.proposeItems(ctx, shard.EventReceive, req)
}

// receiveChunks logs the chunks of a message, and waits for all of them together.
func (s *Storage) receiveChunks(ctx context.Context, req *v1.TransferRequest) ([]stepOutcome, error) {
	items := make([]stepItem, len(req.GetItems()))
	out := make([]stepOutcome, len(items))
	errs := make([]error, len(items))
	var group sync.WaitGroup
	for i, it := range req.GetItems() {
		b, transfer, seq := shard.BucketID(it.GetBucket()), it.GetTransfer(), it.GetSeq()
		items[i] = stepItem{bucket: b, transfer: transfer}
		cmd, err := s.chunkCommand(b, transfer, seq, it.GetRows())
		if err != nil {
			errs[i] = &shard.Error{Code: shard.BucketReceiveData, Bucket: b, ReplicaSet: s.opts.ReplicaSet, Reason: err.Error()}
			continue
		}
		// Messages can overtake each other, but EventChunk refuses a chunk that comes too early. So
		// a chunk waits here for its predecessors, which costs less than sending it again.
		err = s.recovery.reorder.enter(ctx, b, transfer, seq, func() shard.Row { return s.table.row(b) }, func() {
			group.Add(1)
			s.submit(cmd, func(result []byte, err error) {
				defer group.Done()
				if err == nil {
					var one []stepOutcome
					if one, err = s.decodeOutcomes(items[i:i+1], result); err == nil {
						out[i] = one[0]
					}
				}
				if errs[i] = err; err != nil {
					s.recovery.reorder.failed(b, transfer, seq)
				}
			})
		})
		if err != nil {
			return nil, err
		}
	}
	// When ctx ends, the source sends the message again. Chunks that are logged after all have no
	// effect the second time.
	done := make(chan struct{})
	go func() {
		group.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	s.recovery.heard(items)
	for i, err := range errs {
		var e *shard.Error
		switch {
		case err == nil:
		// The predecessor was proposed but did not get into the log. Its message is being repeated,
		// and so must this one be.
		case errors.Is(err, shard.BucketReceiveData) && s.missesChunk(req.GetItems()[i]):
			return nil, early(items[i].bucket, items[i].transfer, req.GetItems()[i].GetSeq())
		case errors.As(err, &e) && (e.Code == shard.TransferIsOver || e.Code == shard.BucketReceiveData || e.Code == shard.WrongBucket || e.Code == shard.InvalidArguments):
			out[i].err = err
		// Other errors, such as a lost mastership, are not about the bucket. The source repeats the
		// whole message, to the new master if there is one.
		default:
			return nil, err
		}
	}
	return out, nil
}

// missesChunk reports whether a chunk was refused because an earlier one is not in the log.
func (s *Storage) missesChunk(it *v1.TransferRequest_Item) bool {
	row := s.table.row(shard.BucketID(it.GetBucket()))
	return row.State == shard.Receiving && row.Transfer == it.GetTransfer() && row.Taken.Chunks < it.GetSeq()
}

// receiveAsk answers a destination that asks what became of its transfers, or a recovered replica
// set that asks who has its buckets.
func (s *Storage) receiveAsk(ctx context.Context, req *v1.TransferRequest) (*v1.TransferResponse, error) {
	// A deposed master might not know yet that a transfer is SENT, and would call it live. The
	// destination would then go on waiting, with the bucket unavailable.
	if err := s.eng.ReadBarrier(ctx); err != nil {
		return nil, err
	}
	resp := &v1.TransferResponse{Replies: make([]*v1.TransferResponse_Reply, len(req.GetItems()))}
	for i, it := range req.GetItems() {
		row := s.table.row(shard.BucketID(it.GetBucket()))
		v := row.TransferOutcome(it.GetTransfer())
		resp.Replies[i] = &v1.TransferResponse_Reply{Outcome: uint32(v), ReceiverState: uint32(holding(row)), Transfer: row.Transfer,
			Chunks: row.Taken.Chunks, Rows: row.Taken.Rows, Sum: row.Taken.Sum}
	}
	return resp, nil
}

func errorReply(err error) *v1.TransferResponse_Reply {
	e, ok := errors.AsType[*shard.Error](err)
	if !ok {
		e = &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	return &v1.TransferResponse_Reply{Error: EncodeError(e)}
}

func replyError(b shard.BucketID, from string, r *v1.TransferResponse_Reply) error {
	err := DecodeError(r.GetError())
	e, ok := errors.AsType[*shard.Error](err)
	if !ok {
		e = &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	e.Bucket = b
	if e.ReplicaSet == "" {
		e.ReplicaSet = from
	}
	return e
}

func reply(r *v1.TransferResponse_Reply) shard.Reply {
	return shard.Reply{ReceiverState: shard.ReceiverState(r.GetReceiverState()), Transfer: r.GetTransfer(),
		Taken: shard.Progress{Chunks: r.GetChunks(), Rows: r.GetRows(), Sum: r.GetSum()}}
}
