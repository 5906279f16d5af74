package fanout

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// The calls of StepService: which partition each goes to.

// RecordSteps stores steps of leased tasks; see StepService.
func (q *Queues) RecordSteps(ctx context.Context, req *v1.RecordStepsRequest) (*v1.RecordStepsResponse, error) {
	all := req.GetRecords()
	results, err := ends(ctx, q, req.GetNamespace(), req.GetQueue(), len(all), func(i int) []byte { return all[i].GetLeaseToken() },
		func(peer v1.MatchingServiceServer, h *v1.PartitionHeader, items []int) ([]*v1.RecordStepsResponse_Result, error) {
			part := &v1.RecordStepsRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Records: pick(all, items)}
			resp, err := peer.PartitionRecordSteps(ctx, &v1.PartitionRecordStepsRequest{Header: h, Request: part})
			return resp.GetResponse().GetResults(), err
		}, func(err error) *v1.RecordStepsResponse_Result {
			return &v1.RecordStepsResponse_Result{Error: reason.Item(err)}
		}, nil)
	if err != nil {
		return nil, err
	}
	return &v1.RecordStepsResponse{Results: results}, nil
}

// AppendLogs adds to the logs of leased tasks; see StepService.
func (q *Queues) AppendLogs(ctx context.Context, req *v1.AppendLogsRequest) (*v1.AppendLogsResponse, error) {
	all := req.GetBatches()
	results, err := ends(ctx, q, req.GetNamespace(), req.GetQueue(), len(all), func(i int) []byte { return all[i].GetLeaseToken() },
		func(peer v1.MatchingServiceServer, h *v1.PartitionHeader, items []int) ([]*v1.ItemResult, error) {
			part := &v1.AppendLogsRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Batches: pick(all, items)}
			resp, err := peer.PartitionAppendLogs(ctx, &v1.PartitionAppendLogsRequest{Header: h, Request: part})
			return resp.GetResponse().GetResults(), err
		}, refusedItem, nil)
	if err != nil {
		return nil, err
	}
	return &v1.AppendLogsResponse{Results: results}, nil
}

// ReadJournal returns the steps of a leased task; see StepService.
func (q *Queues) ReadJournal(ctx context.Context, req *v1.ReadJournalRequest) (resp *v1.ReadJournalResponse, err error) {
	refusals, err := ends(ctx, q, req.GetNamespace(), req.GetQueue(), 1, func(int) []byte { return req.GetLeaseToken() },
		func(peer v1.MatchingServiceServer, h *v1.PartitionHeader, _ []int) ([]error, error) {
			r, err := peer.PartitionReadJournal(ctx, &v1.PartitionReadJournalRequest{Header: h, Request: req})
			resp = r.GetResponse()
			return nil, err
		}, func(err error) error { return err }, nil)
	return resp, cmp.Or(append(refusals, err)...)
}

// ListSteps returns the journal of a task; see StepService.
func (q *Queues) ListSteps(ctx context.Context, req *v1.ListStepsRequest) (resp *v1.ListStepsResponse, err error) {
	err = q.find(ctx, req.GetNamespace(), req.GetQueue(), req.GetId(), req.GetKey(), func(peer v1.MatchingServiceServer, h *v1.PartitionHeader) (outcome, error) {
		r, err := peer.PartitionListSteps(ctx, &v1.PartitionListStepsRequest{Header: h, Request: req})
		resp = r.GetResponse()
		return outcomeOf(r.GetEnded()), err
	})
	return resp, err
}

// ReadLog returns lines of a task's log; see StepService.
func (q *Queues) ReadLog(ctx context.Context, req *v1.ReadLogRequest) (resp *v1.ReadLogResponse, err error) {
	until := time.Now().Add(req.GetWait().AsDuration())
	err = q.find(ctx, req.GetNamespace(), req.GetQueue(), req.GetId(), req.GetKey(), func(peer v1.MatchingServiceServer, h *v1.PartitionHeader) (outcome, error) {
		req.Wait = durationpb.New(max(time.Until(until), 0))
		r, err := peer.PartitionReadLog(ctx, &v1.PartitionReadLogRequest{Header: h, Request: req})
		resp = r.GetResponse()
		return outcomeOf(r.GetEnded()), err
	})
	return resp, err
}

// WriteStreams adds to the streams of leased tasks; see StepService.
func (q *Queues) WriteStreams(ctx context.Context, req *v1.WriteStreamsRequest) (*v1.WriteStreamsResponse, error) {
	all := req.GetBatches()
	results, err := ends(ctx, q, req.GetNamespace(), req.GetQueue(), len(all), func(i int) []byte { return all[i].GetLeaseToken() },
		func(peer v1.MatchingServiceServer, h *v1.PartitionHeader, items []int) ([]*v1.ItemResult, error) {
			part := &v1.WriteStreamsRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Batches: pick(all, items)}
			resp, err := peer.PartitionWriteStreams(ctx, &v1.PartitionWriteStreamsRequest{Header: h, Request: part})
			return resp.GetResponse().GetResults(), err
		}, refusedItem, nil)
	if err != nil {
		return nil, err
	}
	return &v1.WriteStreamsResponse{Results: results}, nil
}

// ReadStream returns entries of a task's stream; see StepService.
func (q *Queues) ReadStream(ctx context.Context, req *v1.ReadStreamRequest) (resp *v1.ReadStreamResponse, err error) {
	until := time.Now().Add(req.GetWait().AsDuration())
	err = q.find(ctx, req.GetNamespace(), req.GetQueue(), req.GetId(), req.GetKey(), func(peer v1.MatchingServiceServer, h *v1.PartitionHeader) (outcome, error) {
		req.Wait = durationpb.New(max(time.Until(until), 0))
		r, err := peer.PartitionReadStream(ctx, &v1.PartitionReadStreamRequest{Header: h, Request: req})
		resp = r.GetResponse()
		return outcomeOf(r.GetEnded()), err
	})
	return resp, err
}

// SignalTask sends a signal; see StepService.
func (q *Queues) SignalTask(ctx context.Context, req *v1.SignalTaskRequest) (resp *v1.SignalTaskResponse, err error) {
	err = q.find(ctx, req.GetNamespace(), req.GetQueue(), req.GetId(), req.GetKey(), func(peer v1.MatchingServiceServer, h *v1.PartitionHeader) (outcome, error) {
		r, err := peer.PartitionSignalTask(ctx, &v1.PartitionSignalTaskRequest{Header: h, Request: req})
		resp = r.GetResponse()
		return cmp.Or(refusedOutcome(err), outcomeOf(r.GetEnded())), err
	})
	return resp, q.orGone(ctx, req.GetNamespace(), req.GetQueue(), req.GetId(), err)
}

// SendMessage sends a message; see StepService.
func (q *Queues) SendMessage(ctx context.Context, req *v1.SendMessageRequest) (resp *v1.SendMessageResponse, err error) {
	err = q.find(ctx, req.GetNamespace(), req.GetQueue(), req.GetId(), req.GetKey(), func(peer v1.MatchingServiceServer, h *v1.PartitionHeader) (outcome, error) {
		r, err := peer.PartitionSendMessage(ctx, &v1.PartitionSendMessageRequest{Header: h, Request: req})
		resp = r.GetResponse()
		return cmp.Or(refusedOutcome(err), outcomeOf(r.GetEnded())), err
	})
	return resp, q.orGone(ctx, req.GetNamespace(), req.GetQueue(), req.GetId(), err)
}

// ResumeTask takes back a suspension; see StepService.
func (q *Queues) ResumeTask(ctx context.Context, req *v1.ResumeTaskRequest) (*v1.ResumeTaskResponse, error) {
	refusals, err := ends(ctx, q, req.GetNamespace(), req.GetQueue(), 1, func(int) []byte { return req.GetLeaseToken() },
		func(peer v1.MatchingServiceServer, h *v1.PartitionHeader, _ []int) ([]error, error) {
			_, err := peer.PartitionResumeTask(ctx, &v1.PartitionResumeTaskRequest{Header: h, Request: req})
			return nil, err
		}, func(err error) error { return err }, nil)
	return &v1.ResumeTaskResponse{}, cmp.Or(append(refusals, err)...)
}

// RedriveFromStep redrives a task without some of its steps; see StepService.
func (q *Queues) RedriveFromStep(ctx context.Context, req *v1.RedriveFromStepRequest) (resp *v1.RedriveFromStepResponse, err error) {
	var unsure error // A second try could discard what the task has done since the first.
	err = q.find(ctx, req.GetNamespace(), req.GetQueue(), req.GetId(), req.GetKey(), func(peer v1.MatchingServiceServer, h *v1.PartitionHeader) (outcome, error) {
		r, err := peer.PartitionRedriveFromStep(ctx, &v1.PartitionRedriveFromStepRequest{Header: h, Request: req})
		resp = r.GetResponse()
		if reason.Of(err) == reason.OutcomeUnknown {
			unsure = err
			err = nil
		}
		return refusedOutcome(err), err
	})
	return resp, cmp.Or(unsure, q.orGone(ctx, req.GetNamespace(), req.GetQueue(), req.GetId(), err))
}

// ReadSteps gives the tasks of a search their first steps.
func (q *Queues) ReadSteps(ctx context.Context, id routing.Partition, tasks []rows.Found) error {
	if !slices.ContainsFunc(tasks, func(f rows.Found) bool { return f.Constraints.Has(rows.FlagSteps) }) {
		return nil
	}
	with, err := views.Stored(ctx, q, id, func(v *storage.View, uid uint64) ([]rows.Found, error) { return rows.WithSteps(v, uid, tasks) })
	copy(tasks, with)
	return err
}
