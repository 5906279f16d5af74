package matching

import (
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func (e *Engine) PartitionReadStream(ctx context.Context, preq *v1.PartitionReadStreamRequest) (*v1.PartitionReadStreamResponse, error) {
	req := preq.GetRequest()
	at, id, err := e.Locate(ctx, preq.GetHeader(), req)
	if err != nil {
		return nil, err
	}
	w := &streamWatcher{e: e, id: id, name: req.GetStream(), cursor: req.GetCursor()}
	if err := e.watch(ctx, at, req.GetWait().AsDuration(), w); err != nil {
		return nil, err
	}
	return w.resp, nil
}

// streamWatcher waits for entries of a stream.
type streamWatcher struct {
	e      *Engine
	id     routing.TaskID
	name   string
	cursor int64
	resp   *v1.PartitionReadStreamResponse
}

func (w *streamWatcher) next() *partition.Await {
	return &partition.Await{IDs: []routing.TaskID{w.id}, For: partition.ForLog | partition.ForEnd}
}

func (w *streamWatcher) look(ctx context.Context, r *runner.Runner, _ bool) (over bool, err error) {
	var refused error
	w.resp, err = background.View(shard.LowPriority(ctx), r, func(v *storage.View) (*v1.PartitionReadStreamResponse, error) {
		f, err := steps.Find(v, r, w.id)
		if err != nil {
			return nil, err
		}
		var page *v1.ReadStreamResponse
		page, refused, err = journal.ReadStream(w.e.Site(v, r), f, w.name, w.cursor)
		if page == nil {
			return nil, err
		}
		w.id = f.ID
		page.State = v1.TaskState(search.StateOf(f, r.Clock(w.e.Now())))
		return &v1.PartitionReadStreamResponse{Response: page, Ended: steps.Ended(f, r.ID())}, err
	})
	if err != nil {
		return false, w.e.StoreError(err)
	}
	page := w.resp.GetResponse()
	w.cursor = page.GetCursor() // One that counted from the end stays where it was.
	return page.GetDone() || len(page.GetEntries()) > 0, refused
}
