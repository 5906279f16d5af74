package worker

import (
	"context"
	"fmt"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/taskstream"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
)

// WriteStream encodes a value, and adds it to a stream of the running job.
func (j *Job) WriteStream(ctx context.Context, stream string, v valuecodec.Value) error {
	r := j.recorder()
	if r == nil {
		return taskstream.ErrClosed
	}
	if err := r.worker.client.Require(ctx, rpc.FeatureStreams, "streams"); err != nil {
		return err
	}
	stored, err := r.worker.encodeWithRetries(ctx, v, j.valueInfo(api.RoleStream))
	if err != nil {
		return valuecodec.Failure("encode", fmt.Sprintf("a value of stream %q", stream), err)
	}
	step, _ := ctx.Value(attempt.StepKey{}).(attempt.Step)
	return r.streams.Add(ctx, stream, step, stored.Proto())
}

// FlushStreams waits until what the job has written is stored.
func (j *Job) FlushStreams(ctx context.Context) error {
	r := j.recorder()
	if r == nil {
		return nil
	}
	return r.streams.Flush(ctx)
}

func (r *recorder) sendStream(batch *v1.WriteStreamsRequest_StreamBatch) error {
	batch.LeaseToken = r.job.token
	request := &v1.WriteStreamsRequest{Namespace: r.worker.client.Namespace, Queue: r.queue, Batches: []*v1.WriteStreamsRequest_StreamBatch{batch}}
	response := &v1.WriteStreamsResponse{}
	send := func(ctx context.Context) error {
		return r.call(ctx, v1.StepService_WriteStreams_FullMethodName, request, response, func() error { return onlyItem(response.Results) })
	}
	err := send(r.ctx)
	if errclass.FullDisk(err) {
		return r.awaitSpace(r.ctx, err, send)
	}
	return err
}
