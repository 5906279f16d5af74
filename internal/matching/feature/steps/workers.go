package steps

import (
	"cmp"
	"context"
	"errors"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// The calls that name a task by its lease.

var (
	errSticky    = reason.New(codes.InvalidArgument, reason.InvalidStep, nil, "a task in a sticky queue can have no steps, no log and no streams")
	errWriteFull = reason.New(codes.ResourceExhausted, reason.Overloaded, nil, "the request has more work than one write can take; send the rest again")
	errLeaseLost = errors.New("the lease is over")
)

// parseToken returns a token of a partition.
func parseToken(p background.Partition, token []byte) (routing.Token, error) {
	t, ok := routing.ParseToken(token)
	switch {
	case !ok || t.UID != p.UID() || t.Partition != p.ID().Number || t.Sticky != p.ID().Sticky:
		return t, apierr.ErrInvalidToken
	case p.ID().Sticky != "":
		return t, errSticky
	}
	return t, nil
}

type leased interface{ GetLeaseToken() []byte }

// editLeased calls decide for each item with the journal of its task, carries out the edits, and returns the errors of the items.
func editLeased[T leased](ctx context.Context, svc *Service, at routing.Partition, items []T, decide func(r *journal.Run, i int) error) ([]error, error) {
	errs := make([]error, len(items))
	return errs, svc.With(ctx, at, func(p background.Partition) error {
		var leases []routing.Token
		var seqs []uint64
		indexes := map[routing.Token][]int{}
		for i, item := range items {
			t, err := parseToken(p, item.GetLeaseToken())
			errs[i] = err
			if err != nil {
				continue
			}
			indexes[t] = append(indexes[t], i)
			if len(indexes[t]) == 1 {
				leases = append(leases, t)
				seqs = append(seqs, t.Seq)
			}
		}
		var refusals []error
		err := locked(ctx, p, seqs, func() (err error) {
			refusals, err = svc.underLeases(ctx, p, leases, func(r *journal.Run, t routing.Token) {
				for _, i := range indexes[t] {
					if r.Effort < maxEffort {
						errs[i] = decide(r, i)
					} else {
						errs[i] = errWriteFull
					}
				}
			})
			return err
		})
		if err == nil {
			err = svc.explainLost(ctx, p, leases, refusals)
		}
		for k, why := range refusals {
			for _, i := range indexes[leases[k]] {
				errs[i] = cmp.Or(why, errs[i])
			}
		}
		return err
	})
}

// explainLost replaces each errLeaseLost among the refusals of some leases by its cause.
func (svc *Service) explainLost(ctx context.Context, p background.Partition, leases []routing.Token, refusals []error) error {
	var indexes []int
	var lost []routing.Token
	for k, why := range refusals {
		if why == errLeaseLost {
			indexes = append(indexes, k)
			lost = append(lost, leases[k])
		}
	}
	whys, err := svc.engine.WhyLost(ctx, p, lost)
	for i, why := range whys {
		refusals[indexes[i]] = why
	}
	return err
}

// underLeases edits the journals of leased tasks, whose locks the caller holds. For each lease it returns nil, or why
// its journal is unchanged.
func (svc *Service) underLeases(ctx context.Context, p background.Partition, leases []routing.Token, decide func(*journal.Run, routing.Token)) ([]error, error) {
	refusals := make([]error, len(leases))
	pl, err := background.View(ctx, p, func(v *storage.View) (*plan, error) {
		pl := &plan{Site: svc.Site(v, p)}
		for k, t := range leases {
			if pl.full() {
				refusals[k] = errWriteFull
				continue
			}
			l, err := rows.FindLease(v, t)
			if l == nil {
				refusals[k] = errLeaseLost
			} else {
				r := journal.OpenLeased(pl.Site, t.Seq, l)
				decide(r, t)
				refusals[k] = nil // An earlier run of the view may have set it.
				err = pl.add(r)
			}
			if err != nil {
				return nil, err
			}
		}
		return pl, nil
	})
	if err != nil {
		return nil, svc.StoreError(err)
	}
	// The locks must outlast the write, even if the caller leaves.
	if err := p.Do(context.Background(), &pl.ApplyEdits); err != nil {
		return nil, err
	}
	// Each lease without a refusal has exactly one edit, in the same order. The partition has dropped those whose lease had ended.
	edits := pl.Edits
	for k := range refusals {
		if refusals[k] == nil {
			if edits[0].Task.Changed {
				refusals[k] = errLeaseLost
			}
			edits = edits[1:]
		}
	}
	return refusals, nil
}

func (svc *Service) PartitionRecordSteps(ctx context.Context, preq *v1.PartitionRecordStepsRequest) (*v1.PartitionRecordStepsResponse, error) {
	req := preq.GetRequest()
	at, err := background.PartitionOf(preq.GetHeader(), req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	records := req.GetRecords()
	refused, err := svc.admit(ctx, at, records)
	if err != nil {
		return nil, err
	}
	for i, record := range records {
		if refused[i] == nil && record.GetType() != v1.StepType_STEP_TYPE_CONTINUE {
			refused[i] = svc.engine.CheckChildren(ctx, at.Namespace, record.GetChildren())
		}
	}
	results := make([]*v1.RecordStepsResponse_Result, len(records))
	errs, err := editLeased(ctx, svc, at, records, func(r *journal.Run, i int) (err error) {
		if err = refused[i]; err == nil {
			results[i], err = r.Record(records[i])
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	for i, err := range errs {
		if err != nil {
			results[i] = &v1.RecordStepsResponse_Result{Error: reason.Item(err)}
		}
	}
	return &v1.PartitionRecordStepsResponse{Response: &v1.RecordStepsResponse{Results: results}}, nil
}

func (svc *Service) PartitionAppendLogs(ctx context.Context, preq *v1.PartitionAppendLogsRequest) (*v1.PartitionAppendLogsResponse, error) {
	req := preq.GetRequest()
	at, err := background.PartitionOf(preq.GetHeader(), req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	results, err := appendLeased(ctx, svc, at, req.GetBatches(), func(r *journal.Run, batch *v1.AppendLogsRequest_Batch) error {
		r.Log(batch)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &v1.PartitionAppendLogsResponse{Response: &v1.AppendLogsResponse{Results: results}}, nil
}

func (svc *Service) PartitionWriteStreams(ctx context.Context, preq *v1.PartitionWriteStreamsRequest) (*v1.PartitionWriteStreamsResponse, error) {
	req := preq.GetRequest()
	at, err := background.PartitionOf(preq.GetHeader(), req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	results, err := appendLeased(ctx, svc, at, req.GetBatches(), (*journal.Run).WriteStream)
	if err != nil {
		return nil, err
	}
	return &v1.PartitionWriteStreamsResponse{Response: &v1.WriteStreamsResponse{Results: results}}, nil
}

// appendLeased adds batches to logs or streams. A write takes only one batch for each task.
func appendLeased[T leased](ctx context.Context, svc *Service, at routing.Partition, batches []T, add func(*journal.Run, T) error) ([]*v1.ItemResult, error) {
	if err := svc.CheckRoom(at); err != nil {
		return nil, err
	}
	var last *journal.Run
	errs, err := editLeased(ctx, svc, at, batches, func(r *journal.Run, i int) error {
		if r == last {
			return errWriteFull
		}
		last = r
		return add(r, batches[i])
	})
	if err != nil {
		return nil, err
	}
	results := make([]*v1.ItemResult, len(errs))
	for i, err := range errs {
		results[i] = &v1.ItemResult{Error: reason.Item(err)}
	}
	return results, nil
}

func (svc *Service) PartitionReadJournal(ctx context.Context, preq *v1.PartitionReadJournalRequest) (*v1.PartitionReadJournalResponse, error) {
	req := preq.GetRequest()
	from, invalid := journal.ParseToken(req.GetPageToken())
	at, err := background.PartitionOf(preq.GetHeader(), req.GetNamespace(), req.GetQueue())
	if err = cmp.Or(invalid, err); err != nil {
		return nil, err
	}
	after := int32(-1)
	if req.After != nil {
		after = req.GetAfter()
		if err := svc.refresh(ctx, at, req); err != nil {
			return nil, err
		}
	}
	resp := &v1.ReadJournalResponse{}
	err = svc.With(ctx, at, func(p background.Partition) error {
		t, err := parseToken(p, req.GetLeaseToken())
		if err != nil {
			return err
		}
		// A process that has crashed under this lease may have a step on its way.
		err = locked(ctx, p, []uint64{t.Seq}, func() (err error) {
			var refusal error
			resp.Journal, err = background.View(ctx, p, func(v *storage.View) (*v1.Journal, error) {
				l, err := rows.FindLease(v, t)
				if l == nil {
					return nil, err
				}
				site := svc.Site(v, p)
				refusal = journal.OpenLeased(site, t.Seq, l).CheckLease()
				return journal.EndedAfter(site, t.Seq, from, after, new(int64(api.PageBytes)))
			})
			return cmp.Or(svc.StoreError(err), refusal)
		})
		if err == nil && resp.Journal == nil {
			whys, err := svc.engine.WhyLost(ctx, p, []routing.Token{t})
			return cmp.Or(append(whys, err)...)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return &v1.PartitionReadJournalResponse{Response: resp}, nil
}

// refresh ends the waits that are due. While their task is leased, no timer does that.
func (svc *Service) refresh(ctx context.Context, at routing.Partition, task leased) error {
	errs, err := editLeased(ctx, svc, at, []leased{task}, func(r *journal.Run, _ int) error {
		r.Refresh()
		return nil
	})
	return cmp.Or(err, errs[0])
}

// polledBytes is the room for journals in the answer to a poll.
const polledBytes = 256 << 10

// AddJournals gives the tasks of a poll their journals. Their leases are durable, so no earlier attempt can add to these.
func (svc *Service) AddJournals(ctx context.Context, p background.Partition, poll *partition.Poll, tasks []*v1.LeasedTask) error {
	for i := range poll.Granted {
		if poll.Granted[i].HasSteps {
			return svc.readJournals(ctx, p, poll, tasks)
		}
	}
	return nil
}

func (svc *Service) readJournals(ctx context.Context, p background.Partition, poll *partition.Poll, tasks []*v1.LeasedTask) error {
	return svc.StoreError(p.View(ctx, func(v *storage.View) (err error) {
		site := svc.Site(v, p)
		room := int64(polledBytes)
		for i := 0; i < len(tasks) && err == nil; i++ {
			if g := &poll.Granted[i]; g.HasSteps {
				tasks[i].Journal, err = journal.ForWorker(site, g.Seq, 1, &room)
			}
		}
		return err
	}))
}
