package steps

import (
	"cmp"
	"context"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/stepkey"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// The calls that name a task by its ID.

// editTask repeats an edit until it meets the task as it was found. An error of decide is the answer.
func (svc *Service) editTask(ctx context.Context, h *v1.PartitionHeader, req background.NamedTask, decide func(*journal.Run, *rows.Found) error) error {
	at, id, err := svc.Locate(ctx, h, req)
	if err != nil {
		return err
	}
	return svc.With(ctx, at, func(p background.Partition) error {
		// The lock goes by the sequence number. A wrong one is corrected below.
		seq, err := background.View(ctx, p, func(v *storage.View) (uint64, error) {
			_, row, _, err := rows.ResolveID(v, p.UID(), id)
			return row.Seq, err
		})
		for err = svc.StoreError(err); err == nil; {
			var edits []*rows.JournalEdit
			lockedSeq := seq
			edits, err = svc.edit(ctx, p, []uint64{lockedSeq}, func(pl *plan) error {
				f, err := Find(pl.View, p, id)
				seq = f.Seq
				if err != nil || seq != lockedSeq {
					return err
				}
				if err := svc.CheckRoom(at); err != nil && !f.Gone {
					return err
				}
				r := journal.Open(pl.Site, f)
				refusal := decide(r, f)
				return cmp.Or(pl.add(r), refusal)
			})
			if len(edits) > 0 && !edits[0].Task.Changed {
				break
			}
		}
		return err
	})
}

func (svc *Service) PartitionSignalTask(ctx context.Context, preq *v1.PartitionSignalTaskRequest) (*v1.PartitionSignalTaskResponse, error) {
	req := preq.GetRequest()
	resp := &v1.PartitionSignalTaskResponse{}
	err := svc.editTask(ctx, preq.GetHeader(), req, func(r *journal.Run, f *rows.Found) (err error) {
		if to, addressed := stepkey.Parse(req.GetAddress()); addressed {
			resp.Response, err = r.Answer(to, req.GetValue())
		} else {
			resp.Response, err = r.Signal(req.GetName(), req.GetValue())
		}
		if resp.Response == nil {
			return cmp.Or(err, apierr.GoneError(req.GetId(), f))
		}
		resp.Response.State = v1.TaskState(search.StateOf(f, search.Clock{Now: r.Wall, Drift: r.Drift}))
		resp.Ended = Ended(f, r.ID)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

func (svc *Service) PartitionSendMessage(ctx context.Context, preq *v1.PartitionSendMessageRequest) (*v1.PartitionSendMessageResponse, error) {
	req := preq.GetRequest()
	resp := &v1.PartitionSendMessageResponse{}
	err := svc.editTask(ctx, preq.GetHeader(), req, func(r *journal.Run, f *rows.Found) (err error) {
		resp.Response, err = r.Send(req.GetName(), req.GetMessageId(), req.GetValue())
		if resp.Response == nil {
			return cmp.Or(err, apierr.GoneError(req.GetId(), f))
		}
		resp.Response.State = v1.TaskState(search.StateOf(f, search.Clock{Now: r.Wall, Drift: r.Drift}))
		resp.Ended = Ended(f, r.ID)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

func (svc *Service) PartitionResumeTask(ctx context.Context, preq *v1.PartitionResumeTaskRequest) (*v1.PartitionResumeTaskResponse, error) {
	req := preq.GetRequest()
	token, ok := routing.ParseToken(req.GetLeaseToken())
	if !ok {
		return nil, apierr.ErrInvalidToken
	}
	task := &v1.GetTaskRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Id: token.ID.String()}
	err := svc.editTask(ctx, preq.GetHeader(), task, func(r *journal.Run, _ *rows.Found) error {
		r.Resume(token.Nonce, min(max(req.GetLinger().AsDuration(), 0), api.MaxLinger))
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &v1.PartitionResumeTaskResponse{}, nil
}

func (svc *Service) PartitionRedriveFromStep(ctx context.Context, preq *v1.PartitionRedriveFromStepRequest) (*v1.PartitionRedriveFromStepResponse, error) {
	req := preq.GetRequest()
	var resp *v1.RedriveFromStepResponse
	err := svc.editTask(ctx, preq.GetHeader(), req, func(r *journal.Run, f *rows.Found) (err error) {
		if f.Gone {
			return apierr.GoneError(req.GetId(), f)
		}
		if req.GetKeepLater() {
			resp = &v1.RedriveFromStepResponse{Discarded: 1}
			return r.RedriveOnly(req.GetStep())
		}
		resp, err = r.RedriveFrom(req.GetStep(), req.GetDiscardReceived())
		return err
	})
	if err != nil {
		return nil, err
	}
	return &v1.PartitionRedriveFromStepResponse{Response: resp}, nil
}

func (svc *Service) PartitionListSteps(ctx context.Context, preq *v1.PartitionListStepsRequest) (*v1.PartitionListStepsResponse, error) {
	req := preq.GetRequest()
	from, invalid := journal.ParseToken(req.GetPageToken())
	at, id, err := svc.Locate(ctx, preq.GetHeader(), req)
	if err = cmp.Or(invalid, err); err != nil {
		return nil, err
	}
	return background.Durable(ctx, svc.Node, at, func(v *storage.View, p background.Partition) (*v1.PartitionListStepsResponse, error) {
		f, err := Find(v, p, id)
		if err != nil {
			return nil, err
		}
		list, err := journal.List(svc.Site(v, p), f, from, req.GetMaxValueBytes())
		return &v1.PartitionListStepsResponse{Response: list, Ended: Ended(f, at)}, err
	})
}
