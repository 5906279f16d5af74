package namespaces

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/quota"
)

// smallValue is how many bytes of a step or a signal are stored even if the namespace is full, since only tasks that go on can empty it.
const smallValue = 1024

func valueDemand(v *v1.Value) int64 { return int64(max(len(v.GetPayload())-smallValue, 0)) }

// charge takes what is about to be stored from the quotas, all of it or nothing. The next count corrects it if it is not stored after all.
func (t *tenant) charge(ctx context.Context, need quota.Amounts) error {
	if t == nil || need == (quota.Amounts{}) {
		return nil
	}
	taken, refusal, err := t.take(ctx, nil, quota.Demand{Fixed: need})
	t.release(taken, taken)
	if err == nil && refusal != nil {
		return t.refuse(refusal)
	}
	return err
}

// RecordSteps charges for large values and for children. The steps of a request belong to unrelated tasks, so each is refused alone.
func (b *backend) RecordSteps(ctx context.Context, req *v1.RecordStepsRequest) (*v1.RecordStepsResponse, error) {
	t := b.service.tenant(req.Namespace)
	if t == nil {
		return b.Backend.RecordSteps(ctx, req)
	}
	results := make([]*v1.RecordStepsResponse_Result, len(req.Records))
	admitted := &v1.RecordStepsRequest{Namespace: req.Namespace, Queue: req.Queue}
	var places []int
	for i, r := range req.Records {
		need := quota.Amounts{quota.Tasks: int64(len(r.Children)), quota.Bytes: valueDemand(r.Value)}
		for _, c := range r.Children {
			need[quota.Bytes] += int64(proto.Size(c))
		}
		if r.Type == v1.StepType_STEP_TYPE_CONTINUE { // It frees a journal, and adds no task.
			need = quota.Amounts{}
		}
		if err := t.charge(ctx, need); err != nil {
			results[i] = &v1.RecordStepsResponse_Result{Error: reason.Item(err)}
		} else {
			places = append(places, i)
			admitted.Records = append(admitted.Records, r)
		}
	}
	resp, err := b.Backend.RecordSteps(ctx, admitted)
	if err != nil {
		return nil, err
	}
	for k, i := range places {
		results[i] = resp.Results[k]
	}
	return &v1.RecordStepsResponse{Results: results}, nil
}

func (b *backend) SignalTask(ctx context.Context, req *v1.SignalTaskRequest) (*v1.SignalTaskResponse, error) {
	if err := b.service.tenant(req.Namespace).charge(ctx, quota.Amounts{quota.Bytes: valueDemand(req.Value)}); err != nil {
		return nil, err
	}
	return admit(ctx, b, req.Namespace, &oneCall, nil, req, b.Backend.SignalTask)
}

func (b *backend) SendMessage(ctx context.Context, req *v1.SendMessageRequest) (*v1.SendMessageResponse, error) {
	if err := b.service.tenant(req.Namespace).charge(ctx, quota.Amounts{quota.Bytes: valueDemand(req.Value)}); err != nil {
		return nil, err
	}
	return admit(ctx, b, req.Namespace, &oneCall, nil, req, b.Backend.SendMessage)
}

// AppendLogs is never refused. If there is no room for the lines, they count as dropped.
func (b *backend) AppendLogs(ctx context.Context, req *v1.AppendLogsRequest) (*v1.AppendLogsResponse, error) {
	if t := b.service.tenant(req.Namespace); t != nil && t.charge(ctx, quota.Amounts{quota.Bytes: int64(proto.Size(req))}) != nil {
		for _, batch := range req.Batches {
			batch.Dropped += int32(len(batch.Lines))
			batch.Lines = nil
		}
	}
	return b.Backend.AppendLogs(ctx, req)
}

func (b *backend) ReadLog(ctx context.Context, req *v1.ReadLogRequest) (*v1.ReadLogResponse, error) {
	return admit(ctx, b, req.Namespace, &oneAwait, req.Wait, req, b.Backend.ReadLog)
}

func (b *backend) WriteStreams(ctx context.Context, req *v1.WriteStreamsRequest) (*v1.WriteStreamsResponse, error) {
	if err := b.service.tenant(req.Namespace).charge(ctx, quota.Amounts{quota.Bytes: int64(proto.Size(req))}); err != nil {
		return nil, err
	}
	return b.Backend.WriteStreams(ctx, req)
}

func (b *backend) ReadStream(ctx context.Context, req *v1.ReadStreamRequest) (*v1.ReadStreamResponse, error) {
	return admit(ctx, b, req.Namespace, &oneAwait, req.Wait, req, b.Backend.ReadStream)
}
