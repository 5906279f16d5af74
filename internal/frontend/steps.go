package frontend

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/stepkey"
)

type stepRecord = v1.RecordStepsRequest_Record

func (f *Frontend) RecordSteps(ctx context.Context, req *v1.RecordStepsRequest) (resp *v1.RecordStepsResponse, err error) {
	ctx, c, err := f.begin(ctx, mRecordSteps, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	all := req.Records
	if err := cmp.Or(f.batch(&c, &req.Namespace, req.Queue, "records", len(all)), f.require(feature.Steps)); err != nil {
		return nil, err
	}
	var bad faults
	var size int64
	for i, r := range all {
		if err := c.checkRecord(req, r); err != nil {
			bad.add(i, len(all), err)
			continue
		}
		size += int64(len(r.Value.GetPayload()))
		for _, child := range r.Children {
			size += int64(proto.Size(child))
		}
	}
	if err := c.hold(size); err != nil {
		return nil, err
	}
	results, err := fulfil(ctx, f, &c, req, &req.Records, bad, f.backend.RecordSteps, func(_ int, err error) *v1.RecordStepsResponse_Result {
		return &v1.RecordStepsResponse_Result{Error: reason.Item(err)}
	})
	if err != nil {
		return nil, err
	}
	for i, r := range results {
		if r.Error != nil && (all[i].GetName() != "" || all[i].GetJournalVersion() == 0) {
			r.Error.Message = fmt.Sprintf("step %q: %s", shorten(all[i].GetName()), r.Error.Message)
		}
	}
	return &v1.RecordStepsResponse{Results: results}, nil
}

// checkRun checks how a request of StepService names its task.
func (f *Frontend) checkRun(namespace *string, queue string, id *string, key string) error {
	return cmp.Or(f.limits.Load().address(namespace, queue), checkID("id", id), checkKey("key", key), f.require(feature.Steps))
}

// about begins the message of an error, which may be nil, with the name of a step or a signal.
func about(what, name string, err error) error {
	if e := reason.From(err); e != nil && e.Reason() != "" {
		return reason.New(e.Code(), e.Reason(), e.Meta(), "%s %q: %s", what, shorten(name), e.Message())
	}
	return err
}

func (f *Frontend) ReadJournal(ctx context.Context, req *v1.ReadJournalRequest) (*v1.ReadJournalResponse, error) {
	return serve(ctx, f, v1.StepService_ReadJournal_FullMethodName, req, f.backend.ReadJournal, func() error {
		if req.After != nil {
			if err := f.require(feature.ParallelWaits); err != nil {
				return err
			}
		}
		return cmp.Or(f.limits.Load().address(&req.Namespace, req.Queue), checkToken(req.LeaseToken), f.require(feature.Steps))
	})
}

func (f *Frontend) ListSteps(ctx context.Context, req *v1.ListStepsRequest) (*v1.ListStepsResponse, error) {
	return serve(ctx, f, v1.StepService_ListSteps_FullMethodName, req, f.backend.ListSteps, func() error {
		return f.checkRun(&req.Namespace, req.Queue, &req.Id, req.Key)
	})
}

func (f *Frontend) SignalTask(ctx context.Context, req *v1.SignalTaskRequest) (*v1.SignalTaskResponse, error) {
	resp, err := serve(ctx, f, v1.StepService_SignalTask_FullMethodName, req, f.backend.SignalTask, func() error {
		return cmp.Or(f.checkRun(&req.Namespace, req.Queue, &req.Id, req.Key), f.checkReceiver(req), f.limits.Load().checkStepValue(req.Value))
	})
	to, _ := stepkey.Parse(req.GetAddress())
	return resp, about("signal", cmp.Or(req.GetName(), to.Signal, req.GetAddress()), err)
}

// checkReceiver checks the name or the address of a signal.
func (f *Frontend) checkReceiver(req *v1.SignalTaskRequest) error {
	to, ok := stepkey.Parse(req.Address)
	switch {
	case req.Address == "":
		return checkStepName("name", req.Name)
	case req.Name != "":
		return invalid(reason.InvalidStep, "name", "give a name or an address, not both")
	case !ok:
		return invalid(reason.InvalidStep, "address", "this is not the address of a wait; pass on unchanged what the handler has got for it")
	}
	return cmp.Or(f.require(feature.WaitAddresses), checkStepNames("address", []string{to.Identity, to.Signal}))
}

func (f *Frontend) SendMessage(ctx context.Context, req *v1.SendMessageRequest) (*v1.SendMessageResponse, error) {
	resp, err := serve(ctx, f, v1.StepService_SendMessage_FullMethodName, req, f.backend.SendMessage, func() error {
		if n := len(req.MessageId); n > api.MaxMessageIDBytes {
			return tooLarge(reason.InvalidStep, "message_id", api.MaxMessageIDBytes, "its ID has %d bytes, but at most %d are allowed", n, api.MaxMessageIDBytes)
		}
		if req.MessageId == "" { // The call may be repeated between nodes.
			req.MessageId = rand.Text()
		}
		return cmp.Or(f.checkRun(&req.Namespace, req.Queue, &req.Id, req.Key), f.require(feature.Messages),
			checkStepName("name", req.Name), f.limits.Load().checkStepValue(req.Value))
	})
	return resp, about("message", req.GetName(), err)
}

func (f *Frontend) ResumeTask(ctx context.Context, req *v1.ResumeTaskRequest) (*v1.ResumeTaskResponse, error) {
	return serve(ctx, f, v1.StepService_ResumeTask_FullMethodName, req, f.backend.ResumeTask, func() error {
		return cmp.Or(f.limits.Load().address(&req.Namespace, req.Queue), checkToken(req.LeaseToken), f.require(feature.ParallelWaits))
	})
}

func (f *Frontend) RedriveFromStep(ctx context.Context, req *v1.RedriveFromStepRequest) (*v1.RedriveFromStepResponse, error) {
	resp, err := serve(ctx, f, v1.StepService_RedriveFromStep_FullMethodName, req, f.backend.RedriveFromStep, func() error {
		discards := req.DiscardReceived != ""
		if err := f.require(feature.StepOperations); (req.KeepLater || discards) && err != nil {
			return err
		}
		if discards {
			if req.KeepLater {
				return invalid(reason.InvalidRequest, "discard_received", "discard_received cannot be combined with keep_later")
			}
			if err := checkStepName("discard_received", req.DiscardReceived); err != nil {
				return err
			}
		}
		return cmp.Or(f.checkRun(&req.Namespace, req.Queue, &req.Id, req.Key), checkStepName("step", req.Step))
	})
	return resp, about("step", req.GetStep(), err)
}
