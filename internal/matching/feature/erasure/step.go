package erasure

import (
	"context"
	"maps"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/history"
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
	case len(req.GetDependents()) > 0:
		return svc.forgetParents(ctx, id, req.GetDependents())
	case len(req.GetCallers()) > 0:
		return &v1.StepErasureResponse{}, svc.forgetChildren(ctx, id, req.GetCallers())
	}
	found, err := views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) (*page, error) { return readPage(v, uid, req) })
	if err == nil && found != nil && req.GetHistoryOnly() {
		err = svc.spareNeeded(ctx, id, found)
	}
	switch {
	case err != nil:
		return nil, err
	case found == nil:
		return &v1.StepErasureResponse{Done: int32(len(req.GetTargets()))}, nil
	case req.GetDryRun() || len(found.tasks) == 0:
		return found.response(), nil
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
	tasks []*pageTask
}

type pageTask struct {
	partition.Erasing
	erased *v1.ErasedTask
	target int // its index in the request
	// watched says that some dependents have yet to learn of its end, and needed that it stays for its dependents.
	watched, needed bool
}

// response says that the tasks have been erased, but for those that are needed or have changed.
func (pg *page) response() *v1.StepErasureResponse {
	resp := &v1.StepErasureResponse{Done: int32(pg.done)}
	for _, t := range pg.tasks {
		switch {
		case t.Changed:
			resp.Done = min(resp.Done, int32(t.target))
		case !t.needed:
			resp.Erased = append(resp.Erased, t.erased)
		case int32(t.target) < resp.Done:
			resp.Needed = append(resp.Needed, t.ID[:])
		}
	}
	return resp
}

// spareNeeded marks the tasks whose results would outlast their retention too.
func (svc *Service) spareNeeded(ctx context.Context, id routing.Partition, pg *page) error {
	for _, t := range pg.tasks {
		ended, err := history.EndedReaders(ctx, svc.Queues, id.Namespace, t.Readers, svc.Early())
		if err != nil {
			return err
		}
		t.needed = t.watched || ended < len(t.Readers)
	}
	return nil
}

// staysOf returns the tasks that a target stands for.
func staysOf(v rows.View, uid uint64, req *v1.StepErasureRequest, target *v1.StepErasureRequest_Target) ([]*rows.Erasable, error) {
	if len(target.GetId()) != len(routing.TaskID{}) {
		return nil, rows.Corrupt("target of an erasure")
	}
	id := routing.TaskID(target.GetId())
	stays, err := rows.Stays(v, uid, id, target.GetSeq())
	isOther := func(e *rows.Erasable) bool { return e.Seq != target.GetSeq() }
	if !req.GetHistoryOnly() && !target.GetOnlyNames() {
		return stays, err
	}
	// Another task may have taken the ID since this one has ended.
	if stays = slices.DeleteFunc(stays, isOther); len(stays) == 0 && target.GetOnlyNames() {
		stays = append(stays, &rows.Erasable{Found: rows.Found{StoredTask: rows.StoredTask{Seq: target.GetSeq(), ID: id}, Gone: true}})
	}
	return stays, err
}

func readPage(v rows.View, uid uint64, req *v1.StepErasureRequest) (*page, error) {
	pg := &page{}
	seen := map[uint64]bool{}
	for size := int64(0); pg.done < len(req.GetTargets()) && size < stepBytes; pg.done++ {
		target := req.GetTargets()[pg.done]
		stays, err := staysOf(v, uid, req, target)
		if err != nil {
			return nil, err
		}
		for _, e := range stays {
			if seen[e.Seq] {
				continue
			}
			seen[e.Seq] = true
			if err := pg.add(v, uid, req, e, target.GetRelated()); err != nil {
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

func (pg *page) add(v rows.View, uid uint64, req *v1.StepErasureRequest, e *rows.Erasable, related bool) error {
	erased, err := describe(v, uid, e)
	if err != nil {
		return err
	}
	erased.Related = related
	if req.GetHistoryOnly() {
		erased.Links = nil
		erased.Gatherer = nil
	}
	data, err := proto.Marshal(erased)
	t := &pageTask{erased: erased, target: pg.done}
	t.Erasing = partition.Erasing{Erasable: e, Mark: rows.ErasedMark{Erasure: req.GetNumber(), Seq: e.Seq, Data: string(data)}}
	if err == nil && req.GetHistoryOnly() {
		t.watched, err = rows.HasWatches(v, uid, e.Seq, e.Seq+1)
	}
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
	return err
}

// erase reads the tasks of a page again under their locks, and erases them.
func (svc *Service) erase(ctx context.Context, p background.Partition, req *v1.StepErasureRequest, seen *page) (*v1.StepErasureResponse, error) {
	req = &v1.StepErasureRequest{Number: req.GetNumber(), HistoryOnly: req.GetHistoryOnly(), Targets: req.GetTargets()[:seen.done]}
	locked := map[uint64]*pageTask{}
	for _, t := range seen.tasks {
		locked[t.Seq] = t
	}
	var pg *page
	write := &partition.Erase{HistoryOnly: req.GetHistoryOnly()}
	err := svc.exclusively(ctx, p, slices.Collect(maps.Keys(locked)), func(ctx context.Context) (err error) {
		read := func(v *storage.View) (*page, error) { return readPage(v, p.UID(), req) }
		pg, err = background.Lookup(ctx, p, read, func(pg *page, look uint64) partition.AnyRequest {
			write.Look = look
			for _, t := range pg.tasks {
				// The task may have come since the first read, and then its journal is not locked.
				before := locked[t.Seq]
				t.Changed = before == nil || (write.HistoryOnly && (t.watched != before.watched || len(t.Readers) != len(before.Readers)))
				t.needed = before != nil && before.needed
				if !t.Changed && !t.needed {
					write.Tasks = append(write.Tasks, t.Erasing)
				}
			}
			return write
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	resp := pg.response()
	svc.erased.Add(float64(len(resp.Erased)))
	return resp, nil
}

// exclusively runs fn while nothing else changes the partition's kept tasks, or some of its journals. fn must end a round of ReviewKept.
func (svc *Service) exclusively(ctx context.Context, p background.Partition, seqs []uint64, fn func(context.Context) error) error {
	return svc.dependents.BetweenPlans(ctx, p, func() error {
		return steps.WithJournals(ctx, p, seqs, func(ctx context.Context) error {
			if err := p.Request(&partition.ReviewKept{}); err != nil {
				return err
			}
			return fn(ctx)
		})
	})
}

func (svc *Service) finish(ctx context.Context, id routing.Partition, erasure uint64) error {
	marked, err := views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) (bool, error) { return rows.HasErasedMarks(v, uid, erasure) })
	if err != nil || !marked {
		return err
	}
	return svc.WithWriter(ctx, id, func(p background.Partition) error { return p.Do(ctx, &partition.ForgetErased{Erasure: erasure}) })
}
