package erasure

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// The steps that remove the keys and the unique values of erased tasks from other rows than their own.

// tidyRows bounds the claim expiries that a step reads.
const tidyRows = 2000

// leftNames is a page of what erased tasks have left of their names.
type leftNames struct {
	windows []rows.ClaimExpiry
	hasPass bool
	held    int64 // they go by themselves
	next    []byte
}

func readLeftNames(v rows.View, uid uint64, req *v1.StepErasureRequest) (left leftNames, err error) {
	tidy := req.GetTidy()
	if key := tidy.GetFairnessKey(); key != "" {
		left.hasPass, err = rows.HasPass(v, uid, key)
	}
	marked, marksErr := rows.HasErasedMarks(v, uid, req.GetNumber())
	if err = cmp.Or(err, marksErr); err != nil {
		return left, err
	}
	isErased := func(seq uint64) bool {
		if !marked {
			return false
		}
		ok, failed := rows.IsErased(v, uid, req.GetNumber(), seq)
		err = cmp.Or(err, failed)
		return ok
	}
	var stopping []rows.NameHolder
	if len(tidy.GetCursor()) == 0 {
		stopping, err = rows.NamedStopping(v, uid)
	}
	for _, holder := range stopping {
		if isErased(holder.Seq) {
			left.held++
		}
	}
	expiries, next, scanErr := rows.ClaimExpiriesFrom(v, uid, tidy.GetCursor(), tidyRows)
	left.next = next
	for _, expiry := range expiries {
		switch {
		case expiry.Void: // Nothing says whose it was, and nobody needs it.
			left.windows = append(left.windows, expiry.ClaimExpiry)
		case !isErased(expiry.Seq):
		case expiry.Kind == rows.ClaimWindow:
			left.windows = append(left.windows, expiry.ClaimExpiry)
		default:
			left.held++
		}
	}
	return left, cmp.Or(err, scanErr)
}

func (svc *Service) tidy(ctx context.Context, id routing.Partition, req *v1.StepErasureRequest) (*v1.StepErasureResponse, error) {
	left, err := views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) (leftNames, error) { return readLeftNames(v, uid, req) })
	// Only a partition that is in memory lets go of what it holds.
	if err == nil && (left.hasPass || len(left.windows) > 0 || left.held > 0) {
		err = svc.WithWriter(ctx, id, func(p background.Partition) (err error) {
			forget := &partition.ForgetNames{FairnessKey: req.GetTidy().GetFairnessKey()}
			read := func(v *storage.View) (leftNames, error) { return readLeftNames(v, p.UID(), req) }
			left, err = background.Lookup(ctx, p, read, func(left leftNames, look uint64) partition.AnyRequest {
				forget.Look = look
				forget.Windows = left.windows
				return forget
			})
			if err == nil {
				left.held += forget.Left
			}
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	return &v1.StepErasureResponse{Cursor: left.next, Held: left.held}, nil
}

// forgetChildren tells some callers what their children would have, had these still been there to be erased.
func (svc *Service) forgetChildren(ctx context.Context, id routing.Partition, callers []*v1.StepErasureRequest_Target) error {
	var reports []rows.Report
	for _, c := range callers {
		for _, step := range c.GetChildren() {
			by := rows.Caller{Address: rows.Address{ID: refOf("", c.GetId()).id}, Seq: c.GetSeq(), Number: step.GetNumber()}
			reports = append(reports, rows.Report{Caller: by, Child: refOf("", step.GetChild()).id, Outcome: rows.OutcomeErased})
		}
	}
	return svc.With(ctx, id, func(p background.Partition) error { return svc.runs.ReceiveReports(ctx, p, reports) })
}

// dependentPage has the first dependents of a request that still have a key to lose, with their new bodies.
type dependentPage struct {
	done    int
	tasks   []*rows.Erasable
	targets []int // the index of each in the request
}

func readDependents(v rows.View, uid uint64, targets []*v1.StepErasureRequest_Target) (pg dependentPage, _ error) {
	for size := 0; pg.done < len(targets) && size < stepBytes; pg.done++ {
		target := targets[pg.done]
		stays, err := rows.Stays(v, uid, refOf("", target.GetId()).id, target.GetSeq())
		if err != nil {
			return pg, err
		}
		isErased := func(p rows.Parent) bool {
			return slices.ContainsFunc(target.GetParents(), func(l *v1.TaskLink) bool { return l.GetQueue() == p.Queue && bytes.Equal(l.GetId(), p.ID[:]) })
		}
		for _, e := range stays {
			if e.Seq == target.GetSeq() && (!e.Gone || e.Kept.Whole()) && e.Body.ForgetParentKeys(isErased) {
				pg.tasks = append(pg.tasks, e)
				pg.targets = append(pg.targets, pg.done)
				size += e.Size
			}
		}
	}
	return pg, nil
}

func (svc *Service) forgetParents(ctx context.Context, id routing.Partition, targets []*v1.StepErasureRequest_Target) (*v1.StepErasureResponse, error) {
	var pg dependentPage
	err := svc.With(ctx, id, func(p background.Partition) error {
		var seqs []uint64
		for _, target := range targets {
			seqs = append(seqs, target.GetSeq())
		}
		return svc.exclusively(ctx, p, seqs, func(ctx context.Context) (err error) {
			read := func(v *storage.View) (dependentPage, error) { return readDependents(v, p.UID(), targets) }
			pg, err = background.Lookup(ctx, p, read, func(pg dependentPage, look uint64) partition.AnyRequest {
				return &partition.ReplaceBodies{Look: look, Tasks: pg.tasks}
			})
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	if changed := slices.IndexFunc(pg.tasks, func(e *rows.Erasable) bool { return e.Changed }); changed >= 0 {
		pg.done = pg.targets[changed]
	}
	return &v1.StepErasureResponse{Done: int32(pg.done)}, nil
}
