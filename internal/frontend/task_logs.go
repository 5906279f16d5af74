package frontend

import (
	"cmp"
	"context"
	"math"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// The longest level of a line, and the longest ID of a batch, in bytes.
const maxLogLevel, maxLogBatchID = 16, 64

func (f *Frontend) AppendLogs(ctx context.Context, req *v1.AppendLogsRequest) (resp *v1.AppendLogsResponse, err error) {
	ctx, c, err := f.begin(ctx, mAppendLogs, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	n := len(req.Batches)
	if err := cmp.Or(f.batch(&c, &req.Namespace, req.Queue, "batches", n), f.require(feature.Steps)); err != nil {
		return nil, err
	}
	var bad faults
	size := 0
	for i, b := range req.Batches {
		if err := checkToken(b.GetLeaseToken()); err != nil {
			bad.add(i, n, err)
		} else if len(b.Id) > maxLogBatchID {
			bad.add(i, n, tooLarge(reason.InvalidRequest, "id", maxLogBatchID, "the ID of the batch has %d bytes, but at most %d are allowed", len(b.Id), maxLogBatchID))
		} else {
			size += fitLog(b)
		}
	}
	if err := c.hold(int64(size)); err != nil {
		return nil, err
	}
	results, err := fulfil(ctx, f, &c, req, &req.Batches, bad, f.backend.AppendLogs, failedItem)
	if err != nil {
		return nil, err
	}
	return &v1.AppendLogsResponse{Results: results}, nil
}

// fitLog cuts the lines of a batch to size, drops the first ones if there are too many, and returns the bytes of the rest.
func fitLog(b *v1.AppendLogsRequest_Batch) (size int) {
	first := len(b.Lines)
	for ; first > 0; first-- {
		l := cmp.Or(b.Lines[first-1], &v1.LogLine{})
		if len(l.Text) > api.MaxLogLineBytes && envelope.Is([]byte(l.Text)) {
			l.Text = "(an encoded line was too long to be kept)" // Nobody could decode a part of it.
		}
		l.Text, l.Level, l.Step = api.CutError(l.Text, api.MaxLogLineBytes), api.CutError(l.Level, maxLogLevel), api.CutError(l.Step, api.MaxStepNameBytes)
		if size+api.LogLineOverhead+len(l.Text) > api.MaxLogBatchBytes {
			break
		}
		size += api.LogLineOverhead + len(l.Text)
	}
	b.Dropped = min(max(b.Dropped, 0), math.MaxInt32/2) + int32(first)
	b.Lines = b.Lines[first:]
	return size
}

func (f *Frontend) ReadLog(ctx context.Context, req *v1.ReadLogRequest) (resp *v1.ReadLogResponse, err error) {
	ctx, c, err := f.begin(ctx, mReadLog, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	req.Wait = cmp.Or(req.Wait, durationpb.New(0))
	if err := cmp.Or(f.checkRun(&req.Namespace, req.Queue, &req.Id, req.Key), f.checkWait(ctx, feature.Steps, &req.Wait)); err != nil {
		return nil, err
	}
	return wait(ctx, &c, req, f.backend.ReadLog)
}
