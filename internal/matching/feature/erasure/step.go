package erasure

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

const (
	// stepBytes is the size of the tasks after which a step takes no more.
	stepBytes = 4 << 20
	// fewRows is how many rows of a journal are deleted one by one. Ranges that are deleted by the thousand slow down all reads.
	fewRows = 256
	// tidyRows bounds the claim expiries that a step reads.
	tidyRows = 2000
)

// StepErasure does a part of an erasure in one partition. Repeating a request is safe. A partition is loaded only if it has to change.
func (svc *Service) StepErasure(ctx context.Context, req *v1.StepErasureRequest) (resp *v1.StepErasureResponse, err error) {
	id, err := background.Addressed(req)
	if err != nil {
		return nil, err
	}
	// Until then, the partition would not count what it leaves of a task.
	if svc.Level.Level() < feature.Sixth {
		return nil, reason.New(codes.Unavailable, reason.NotReady, nil, "its owner has yet to learn that the upgrade is finished")
	}
	switch {
	case req.GetFinish():
		return &v1.StepErasureResponse{}, svc.finish(ctx, id, req.GetNumber())
	case req.GetTidy() != nil:
		return svc.tidy(ctx, id, req)
	}
	found, err := views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) (*page, error) { return readPage(v, uid, req) })
	switch {
	case err != nil:
		return nil, err
	case found == nil:
		return &v1.StepErasureResponse{Done: int32(len(req.GetTargets()))}, nil
	case req.GetDryRun() || len(found.tasks) == 0:
		return &v1.StepErasureResponse{Erased: found.erased, Done: int32(found.done)}, nil
	}
	err = svc.With(ctx, id, func(p background.Partition) error {
		resp, err = svc.erase(ctx, p, req, found)
		return err
	})
	return resp, err
}

// page has the tasks of the first targets of a request.
type page struct {
	done  int
	tasks []partition.Erasing
	// These have an element for each task.
	erased  []*v1.ErasedTask
	targets []int
}

func readPage(v rows.View, uid uint64, req *v1.StepErasureRequest) (*page, error) {
	pg := &page{}
	seen := map[uint64]bool{}
	for size := int64(0); pg.done < len(req.GetTargets()) && size < stepBytes; pg.done++ {
		target := req.GetTargets()[pg.done]
		if len(target.GetId()) != len(routing.TaskID{}) {
			return nil, rows.Corrupt("target of an erasure")
		}
		stays, err := rows.Stays(v, uid, routing.TaskID(target.GetId()), target.GetSeq())
		if err != nil {
			return nil, err
		}
		for _, e := range stays {
			if seen[e.Seq] {
				continue
			}
			seen[e.Seq] = true
			if err := pg.add(v, uid, req.GetNumber(), e, target.GetRelated()); err != nil {
				return nil, err
			}
			size += int64(e.Size)
			if e.Journal != nil {
				size += e.Journal.Bytes
			}
		}
	}
	return pg, nil
}

func (pg *page) add(v rows.View, uid, erasure uint64, e *rows.Erasable, related bool) error {
	erased, err := describe(v, uid, e)
	if err != nil {
		return err
	}
	erased.Related = related
	data, err := proto.Marshal(erased)
	t := partition.Erasing{Erasable: e, Mark: rows.ErasedMark{Erasure: erasure, Seq: e.Seq, Data: string(data)}}
	if err == nil && e.Kept != nil {
		t.Names, err = e.Kept.OwnedNames(v, uid)
	}
	if err == nil && e.Kept.HasResult() {
		err = rows.Each(v, uid, &rows.ResultReader{Seq: e.Seq}, &rows.ResultReader{Seq: e.Seq + 1}, func(r *rows.ResultReader) bool {
			t.Readers = append(t.Readers, *r)
			return true
		})
	}
	if err == nil && e.Journal != nil {
		if t.JournalKeys, err = rows.JournalKeys(v, uid, e.Seq, fewRows); len(t.JournalKeys) == fewRows {
			t.JournalKeys = nil
		}
	}
	pg.tasks = append(pg.tasks, t)
	pg.erased = append(pg.erased, erased)
	pg.targets = append(pg.targets, pg.done)
	return err
}

// erase reads the tasks of a page again under their locks, and erases them.
func (svc *Service) erase(ctx context.Context, p background.Partition, req *v1.StepErasureRequest, seen *page) (*v1.StepErasureResponse, error) {
	req = &v1.StepErasureRequest{Number: req.GetNumber(), Targets: req.GetTargets()[:seen.done]}
	var seqs []uint64
	for _, t := range seen.tasks {
		seqs = append(seqs, t.Seq)
	}
	var pg *page
	write := &partition.Erase{}
	err := svc.exclusively(ctx, p, slices.Clone(seqs), func(ctx context.Context) (err error) {
		if err := p.Request(&partition.ReviewKept{}); err != nil {
			return err
		}
		read := func(v *storage.View) (*page, error) { return readPage(v, p.UID(), req) }
		pg, err = background.Lookup(ctx, p, read, func(pg *page, look uint64) partition.AnyRequest {
			write.Look = look
			for _, t := range pg.tasks {
				// The task may have come since the first read, and then its journal is not locked.
				if t.Changed = !slices.Contains(seqs, t.Seq); !t.Changed {
					write.Tasks = append(write.Tasks, t)
				}
			}
			return write
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	resp := &v1.StepErasureResponse{Done: int32(pg.done)}
	for i, t := range pg.tasks {
		if t.Changed {
			resp.Done = min(resp.Done, int32(pg.targets[i]))
		} else {
			resp.Erased = append(resp.Erased, pg.erased[i])
		}
	}
	svc.erased.Add(float64(len(resp.Erased)))
	return resp, nil
}

// exclusively runs fn while nothing else changes the partition's kept tasks, or some of its journals.
func (svc *Service) exclusively(ctx context.Context, p background.Partition, seqs []uint64, fn func(context.Context) error) error {
	return svc.dependents.BetweenPlans(ctx, p, func() error { return steps.WithJournals(ctx, p, seqs, fn) })
}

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
	if err = cmp.Or(err, marksErr); err != nil || !marked {
		return left, err
	}
	isErased := func(seq uint64) bool {
		ok, failed := rows.Get(v, uid, &rows.ErasedMark{Erasure: req.GetNumber(), Seq: seq})
		err = cmp.Or(err, failed)
		return ok
	}
	var stopping []uint64
	if len(tidy.GetCursor()) == 0 {
		stopping, err = rows.NamedStopping(v, uid)
	}
	for _, seq := range stopping {
		if isErased(seq) {
			left.held++
		}
	}
	expiries, next, scanErr := rows.ClaimExpiriesFrom(v, uid, tidy.GetCursor(), tidyRows)
	left.next = next
	for _, expiry := range expiries {
		switch {
		case !isErased(expiry.Seq):
		case expiry.Kind == rows.ClaimWindow:
			left.windows = append(left.windows, expiry)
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
		err = svc.WithWriter(ctx, id, func(p background.Partition) error {
			return svc.exclusively(ctx, p, nil, func(ctx context.Context) (err error) {
				left, err = background.View(ctx, p, func(v *storage.View) (leftNames, error) { return readLeftNames(v, p.UID(), req) })
				if err != nil {
					return svc.StoreError(err)
				}
				forget := &partition.ForgetNames{FairnessKey: req.GetTidy().GetFairnessKey(), Windows: left.windows}
				err = p.Request(forget)
				left.held += forget.Due
				return err
			})
		})
	}
	if err != nil {
		return nil, err
	}
	return &v1.StepErasureResponse{Cursor: left.next, Held: left.held}, nil
}

func (svc *Service) finish(ctx context.Context, id routing.Partition, erasure uint64) error {
	marked, err := views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) (bool, error) { return rows.HasErasedMarks(v, uid, erasure) })
	if err != nil || !marked {
		return err
	}
	return svc.WithWriter(ctx, id, func(p background.Partition) error { return p.Do(ctx, &partition.ForgetErased{Erasure: erasure}) })
}
