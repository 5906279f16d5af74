package dependents

import (
	"cmp"
	"context"
	"maps"

	"github.com/switchyard-dev/switchyard/internal/matching/depend"
	"github.com/switchyard-dev/switchyard/internal/matching/job"
	"github.com/switchyard-dev/switchyard/internal/matching/outbox"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// A round verifies so many tasks, and so many watches of each. One dependent is enough to confirm a task.
const (
	tasksPerVerification   = 64
	watchesPerVerification = 16
)

// VerifyWatches returns the job that finds out whether tasks with watches really have dependents.
func (svc *Service) VerifyWatches(p job.Partition) job.Round {
	// Rounds cycle through the tasks, so that those with unreachable dependents cannot starve the others.
	var last uint64
	return func(ctx context.Context, _ *uint64) (idle bool, err error) {
		list := &partition.ListUnverified{After: last, Limit: tasksPerVerification}
		if err := p.Request(list); err != nil {
			return false, err
		}
		if len(list.Seqs) == 0 {
			return true, nil
		}
		last = list.Seqs[len(list.Seqs)-1]
		return false, svc.verify(ctx, p, list.Seqs)
	}
}

func (svc *Service) verify(ctx context.Context, p job.Partition, seqs []uint64) error {
	all, err := job.View(ctx, p, func(v *storage.View) (all []depend.Verification, _ error) {
		for _, seq := range seqs {
			one, err := depend.BeginVerification(v, p.UID(), seq, watchesPerVerification)
			if err != nil {
				return nil, err
			}
			all = append(all, one)
		}
		return all, nil
	})
	if err != nil {
		return svc.StoreError(err)
	}
	// Answering takes a plan, perhaps in this very partition, so the inquiries must not be made during one.
	unanswered := svc.inquire(ctx, p.ID().Namespace, all)
	err = svc.Plan(ctx, p, func(s depend.Site) (depend.Plan, error) { return depend.Verify(s, all) })
	return cmp.Or(err, unanswered)
}

// inquire fills in the replies of verifications. With an error, some are missing.
func (svc *Service) inquire(ctx context.Context, namespace string, all []depend.Verification) error {
	type position struct{ task, watch int }
	byPartition := map[routing.Partition][]position{}
	for i, v := range all {
		for k, w := range v.Watches {
			to := routing.Root(namespace, w.Dependent.Queue).Sibling(w.Dependent.Partition)
			byPartition[to] = append(byPartition[to], position{i, k})
		}
	}
	return job.Each(svc.Node, maps.All(byPartition), func(to routing.Partition, positions []position) error {
		ctx, cancel := context.WithTimeout(ctx, outbox.DeliveryTime)
		defer cancel()
		var notes []depend.Note
		for _, at := range positions {
			notes = append(notes, depend.Inquiry(&all[at.task].Watches[at.watch]))
		}
		replies, err := svc.ApplyNotesAt(ctx, to, notes)
		if err != nil {
			return err
		}
		for i, at := range positions {
			all[at.task].Replies[at.watch] = &replies[i]
		}
		return nil
	})
}
