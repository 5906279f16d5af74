package storagerpc

import (
	"bytes"
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// The first chunk of a scan is small, because many readers need only a few rows. Each further one
// is twice as large.
const firstChunkRows = 64

// View calls fn with a view of a bucket on the member. If the member is lost in the meantime, the
// reads of the view fail, and the error is a *ConnError whatever fn returns.
func (c *Client) View(ctx context.Context, kind v1.StorageCallKind, bucket shard.BucketID, fn func(*storage.View) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	parent := ctx
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(c.ctx, cancel)
	defer stop()
	if shard.IsLowPriority(ctx) {
		select {
		case c.lowPriority <- struct{}{}:
			defer func() { <-c.lowPriority }()
		case <-ctx.Done():
			return c.viewFailure(parent, ctx.Err())
		}
	}
	stream, err := c.service().View(c.with(ctx))
	if err != nil {
		return c.viewFailure(parent, err)
	}
	r := &remoteReader{c: c, ctx: parent, stream: stream, open: &v1.ViewRequest_Open{Bucket: uint32(bucket), Kind: kind}}
	err = fn(storage.NewView(bucket, r))
	if r.open != nil && r.failed == nil && err == nil {
		_, _ = r.ask(&v1.ViewRequest{}) // without a read, nothing has checked yet that the bucket can be read here
	}
	_ = stream.CloseSend()
	// fn may have turned the failed read into an error of its own, or into none. The caller has to
	// know that the member was lost, so that it can try another one.
	if r.failed != nil {
		return r.failed
	}
	return err
}

func (c *Client) viewFailure(ctx context.Context, err error) error {
	// If the caller has given up, the error of the connection is only a consequence of that.
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if c.ctx.Err() != nil {
		return &ConnError{Address: c.address, Err: errClientClosed}
	}
	if errors.Is(err, io.EOF) {
		return &ConnError{Address: c.address, Sent: true, Err: errors.New("the member has ended the view")}
	}
	return c.failure(err)
}

// remoteReader reads the rows of a bucket on another member.
type remoteReader struct {
	c      *Client
	ctx    context.Context
	stream grpc.BidiStreamingClient[v1.ViewRequest, v1.ViewResponse]
	open   *v1.ViewRequest_Open // opens the view, sent with the first request
	failed error                // the error that has ended the stream
}

// ask sends a request and waits for its answer.
func (r *remoteReader) ask(req *v1.ViewRequest) (*v1.ViewResponse, error) {
	if r.failed != nil {
		return nil, r.failed
	}
	// The view is opened by the first read, which saves a round trip.
	req.Open, r.open = r.open, nil
	// Send only reports that the stream has ended. Recv returns the reason.
	_ = r.stream.Send(req)
	resp, err := r.stream.Recv()
	if err != nil {
		r.failed = r.c.viewFailure(r.ctx, err)
		return nil, r.failed
	}
	if resp.GetError() != nil {
		return nil, storage.DecodeError(resp.GetError())
	}
	return resp, nil
}

func (r *remoteReader) strange(what string) error {
	// A member that breaks the protocol is treated like one that was lost, so the router tries
	// another one.
	r.failed = &ConnError{Address: r.c.address, Sent: true, Err: errors.New("the member returned " + what)}
	return r.failed
}

func (r *remoteReader) Get(key []byte) (value []byte, ok bool, err error) {
	resp, err := r.ask(&v1.ViewRequest{Get: [][]byte{key}})
	if err != nil {
		return nil, false, err
	}
	if len(resp.GetValues()) != 1 {
		return nil, false, r.strange("a different number of rows than requested")
	}
	v := resp.GetValues()[0]
	return v.GetValue(), v.GetFound(), nil
}

func (r *remoteReader) GetMany(keys [][]byte, fn func(i int, value []byte, ok bool) bool) error {
	for i := 0; i < len(keys); {
		chunk := keys[i:min(i+maxGets, len(keys))]
		resp, err := r.ask(&v1.ViewRequest{Get: chunk})
		if err != nil {
			return err
		}
		if n := len(resp.GetValues()); n == 0 || n > len(chunk) {
			return r.strange("a different number of rows than requested")
		}
		for _, v := range resp.GetValues() {
			if !fn(i, v.GetValue(), v.GetFound()) {
				return nil
			}
			i++
		}
	}
	return nil
}

func (r *remoteReader) Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	// The keys belong to the caller, who may change them during fn.
	from, to = bytes.Clone(from), bytes.Clone(to)
	for rows := uint32(firstChunkRows); ; rows = min(2*rows, maxChunkRows) {
		resp, err := r.ask(&v1.ViewRequest{Scan: &v1.ViewRequest_Scan{From: from, To: to, Reverse: reverse, MaxRows: rows}})
		if err != nil {
			return err
		}
		for _, row := range resp.GetRows() {
			if !fn(row.GetKey(), row.GetValue()) {
				return nil
			}
		}
		if !resp.GetMore() {
			return nil
		}
		n := len(resp.GetRows())
		if n == 0 {
			return r.strange("no rows, but reported that there are more")
		}
		// The next chunk continues behind the last row, at the same snapshot.
		if last := resp.GetRows()[n-1].GetKey(); reverse {
			to = last
		} else {
			from = append(bytes.Clone(last), 0)
		}
	}
}
