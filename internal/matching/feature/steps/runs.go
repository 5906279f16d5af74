package steps

import (
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Service serves all partitions of a node.
type Service struct {
	*background.Node
	engine Engine
}

// Engine has what the service needs of package matching.
type Engine struct {
	// CheckChildren creates the queues of children as an add would, and returns an error if one cannot be added.
	CheckChildren func(ctx context.Context, namespace string, children []*v1.RecordStepsRequest_Child) error
	// WhyLost explains why each of some leases is over.
	WhyLost func(context.Context, background.Partition, []routing.Token) (whys []error, err error)
}

// New returns the service of a node.
func New(n *background.Node, e Engine) *Service { return &Service{n, e} }

// Site describes a partition to package journal.
func (svc *Service) Site(v rows.View, p background.Partition) journal.Site {
	now := svc.Now()
	q := p.Settings()
	level := svc.Level.Level()
	return journal.Site{View: v, ID: p.ID(), UID: p.UID(), Wall: now, Time: p.Time(), Drift: p.Clock(now).Drift, MaxAttempts: q.MaxAttempts, Ordered: q.Ordered,
		Retry: q.Retry, OldFormat: level < feature.Fifth, Level: level}
}

// maxEffort is the journal.Run.Effort beyond which further tasks are left to another write.
const maxEffort = 4 * background.PageBytes

// plan collects the edits of one write.
type plan struct {
	journal.Site
	partition.ApplyEdits
	effort int64
}

// add finishes a run, and appends exactly one edit for it.
func (pl *plan) add(r *journal.Run) error {
	e, err := r.Finish()
	pl.Edits = append(pl.Edits, e)
	pl.effort = pl.effort + r.Effort + int64(len(e.Body))
	return err
}

func (pl *plan) full() bool { return pl.effort >= maxEffort }

// edit carries out what decide plans for some tasks, and returns the edits. Those whose tasks have changed meanwhile have had no effect.
func (svc *Service) edit(ctx context.Context, p background.Partition, seqs []uint64, decide func(*plan) error) (edits []*rows.JournalEdit, err error) {
	err = WithJournals(ctx, p, seqs, func(ctx context.Context) error {
		pl, err := background.Lookup(ctx, p, func(v *storage.View) (*plan, error) {
			pl := &plan{Site: svc.Site(v, p)}
			return pl, decide(pl)
		}, func(pl *plan, look uint64) partition.AnyRequest {
			pl.Look = look
			return &pl.ApplyEdits
		})
		if err == nil {
			edits = pl.Edits
		}
		return err
	})
	return edits, err
}

// Find looks up a task that has to exist, but may have ended.
func Find(v rows.View, p background.Partition, id routing.TaskID) (*rows.Found, error) {
	f, ok, err := rows.FindOutcome(v, p.UID(), id)
	if err == nil && !ok {
		err = apierr.TaskNotFound(p.ID().Queue, id.String())
	}
	return &f, err
}

// Ended returns the task if it has ended, and otherwise nil.
func Ended(f *rows.Found, at routing.Partition) *v1.Task {
	if !f.Gone {
		return nil
	}
	return convert.EndedTask(f, at)
}
