package frontend

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// maxStreamWriter is the length of the longest ID of a writer, in bytes.
const maxStreamWriter = 64

func (f *Frontend) WriteStreams(ctx context.Context, req *v1.WriteStreamsRequest) (resp *v1.WriteStreamsResponse, err error) {
	ctx, c, err := f.begin(ctx, mWriteStreams, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	n := len(req.Batches)
	if err := cmp.Or(f.batch(&c, &req.Namespace, req.Queue, "batches", n), f.require(feature.Streams)); err != nil {
		return nil, err
	}
	var bad faults
	size := 0
	for i, b := range req.Batches {
		if err := cmp.Or(checkToken(b.GetLeaseToken()), about("stream", b.GetStream(), checkStreamBatch(b))); err != nil {
			bad.add(i, n, err)
		} else {
			size += streamBatchBytes(b)
		}
	}
	if err := c.hold(int64(size)); err != nil {
		return nil, err
	}
	results, err := fulfil(ctx, f, &c, req, &req.Batches, bad, f.backend.WriteStreams, failedItem)
	if err != nil {
		return nil, err
	}
	return &v1.WriteStreamsResponse{Results: results}, nil
}

func streamBatchBytes(b *v1.WriteStreamsRequest_StreamBatch) (size int) {
	for _, v := range b.GetValues() {
		size += api.StreamValueOverhead + len(v.GetPayload())
	}
	return size
}

// checkStreamBatch refuses what is too large. Unlike a line of a log, a value is never cut.
func checkStreamBatch(b *v1.WriteStreamsRequest_StreamBatch) error {
	if err := checkStreamName(b.GetStream()); err != nil {
		return err
	}
	size := streamBatchBytes(b)
	switch {
	case len(b.Values) == 0:
		return invalid(reason.InvalidRequest, "values", "the batch has no values")
	case b.Writer == "" || len(b.Writer) > maxStreamWriter:
		return invalid(reason.InvalidRequest, "writer", "the writer must have 1 to %d bytes", maxStreamWriter)
	case b.Offset < 0:
		return invalid(reason.InvalidRequest, "offset", "the offset is negative")
	case size > api.MaxStreamBatchBytes:
		return tooLarge(reason.InvalidRequest, "values", api.MaxStreamBatchBytes, "the batch has %d bytes, but at most %d are allowed", size, api.MaxStreamBatchBytes)
	}
	for _, v := range b.Values {
		if err := checkStreamValue(v); err != nil {
			return err
		}
	}
	if b.Step == "" {
		return nil
	}
	return checkStepName("step", b.Step)
}

func checkStreamValue(v *v1.Value) error {
	switch n := len(v.GetPayload()); {
	case v == nil || (n == 0 && v.PayloadFormat == nil):
		return invalid(reason.InvalidRequest, "values", "a value is missing")
	case n > api.MaxStreamValueBytes:
		return tooLarge(reason.InvalidRequest, "values", api.MaxStreamValueBytes, "a value has %d bytes, but at most %d are allowed", n, api.MaxStreamValueBytes)
	case !fitsFormat(v):
		return invalid(reason.InvalidRequest, "values", "a value is not valid in its format; send it as bytes")
	}
	return nil
}

func checkStreamName(name string) error {
	if !api.ValidStreamName(name) {
		return invalid(reason.InvalidRequest, "stream", "the name must have 1 to %d bytes of UTF-8, without control characters", api.MaxStepNameBytes)
	}
	return nil
}

func (f *Frontend) ReadStream(ctx context.Context, req *v1.ReadStreamRequest) (resp *v1.ReadStreamResponse, err error) {
	ctx, c, err := f.begin(ctx, mReadStream, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	req.Wait = cmp.Or(req.Wait, durationpb.New(0))
	err = cmp.Or(f.checkWait(ctx, feature.Streams, &req.Wait), f.checkRun(&req.Namespace, req.Queue, &req.Id, req.Key),
		about("stream", req.Stream, checkStreamName(req.Stream)))
	if err != nil {
		return nil, err
	}
	return wait(ctx, &c, req, f.backend.ReadStream)
}
