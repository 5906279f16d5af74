package matching

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// The parts of steps and logs that need the Engine. Package steps has the others.

// takesOnlyOldJournals is false while there are no others, because nodes of the previous level must agree on what a poll takes.
func (e *Engine) takesOnlyOldJournals(req *v1.PollTasksRequest) bool {
	return req.GetJournalVersion() < api.JournalParallel && e.Level.Level() >= feature.Fifth
}

func (e *Engine) checkChildren(ctx context.Context, namespace string, children []*v1.RecordStepsRequest_Child) error {
	settings := map[string]partition.Settings{}
	for _, c := range children {
		if _, known := settings[c.GetQueue()]; !known {
			q, err := e.QueueToLoad(ctx, routing.Root(namespace, c.GetQueue()), owner.ToCreate)
			if err != nil {
				return err
			}
			settings[c.GetQueue()] = convert.Settings(q)
		}
		tasks := []*v1.TaskSpec{c.GetTask()}
		refused, err := e.refuseCosts(ctx, namespace, settings[c.GetQueue()].NamedLimit, tasks)
		if err != nil {
			return err
		}
		if refused == nil {
			refused = neverStarted(tasks, e.Now(), settings[c.GetQueue()].TimeToLive)
		}
		if refused != nil {
			return reason.New(codes.InvalidArgument, reason.InvalidStep, nil, "%s", refused[0].GetError().GetMessage())
		}
	}
	return nil
}

func (e *Engine) PartitionReadLog(ctx context.Context, preq *v1.PartitionReadLogRequest) (*v1.PartitionReadLogResponse, error) {
	req := preq.GetRequest()
	at, id, err := e.Locate(ctx, preq.GetHeader(), req)
	if err != nil {
		return nil, err
	}
	w := &logWatcher{e: e, id: id, cursor: req.GetCursor()}
	if err := e.watch(ctx, at, req.GetWait().AsDuration(), w); err != nil {
		return nil, err
	}
	return w.resp, nil
}

// logWatcher waits for lines of a log.
type logWatcher struct {
	e      *Engine
	id     routing.TaskID
	cursor int64
	resp   *v1.PartitionReadLogResponse
}

func (w *logWatcher) next() *partition.Await {
	return &partition.Await{IDs: []routing.TaskID{w.id}, For: partition.ForLog | partition.ForEnd}
}

func (w *logWatcher) look(ctx context.Context, r *runner.Runner, _ bool) (over bool, err error) {
	w.resp, err = background.View(shard.LowPriority(ctx), r, func(v *storage.View) (*v1.PartitionReadLogResponse, error) {
		f, err := steps.Find(v, r, w.id)
		if err != nil {
			return nil, err
		}
		page, err := journal.ReadLog(w.e.Site(v, r), f, w.cursor)
		w.id = f.ID
		page.State = v1.TaskState(search.StateOf(f, r.Clock(w.e.Now())))
		return &v1.PartitionReadLogResponse{Response: page, Ended: steps.Ended(f, r.ID())}, err
	})
	page := w.resp.GetResponse()
	if err == nil {
		w.cursor = page.Cursor - page.Dropped - int64(len(page.Lines)) // One that counted from the end stays where it was.
	}
	return page.GetDone() || page.GetCursor() > w.cursor, w.e.StoreError(err)
}
