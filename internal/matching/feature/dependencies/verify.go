package dependencies

import (
	"cmp"
	"context"
	"maps"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/messaging"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// A round verifies so many tasks, and so many watches of each. One dependent is enough to confirm a task.
const (
	tasksPerVerification   = 64
	watchesPerVerification = 16
)

// VerifyWatches returns the job that finds out whether tasks with watches really have dependents.
func (svc *Service) VerifyWatches(p background.Partition) background.Round {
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

func (svc *Service) verify(ctx context.Context, p background.Partition, seqs []uint64) error {
	all, err := background.View(ctx, p, func(v *storage.View) (all []dependrules.Verification, _ error) {
		for _, seq := range seqs {
			one, err := dependrules.BeginVerification(v, p.UID(), seq, watchesPerVerification)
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
	err = svc.Plan(ctx, p, func(s dependrules.Site) (dependrules.Plan, error) { return dependrules.Verify(s, all) })
	return cmp.Or(err, unanswered)
}

// inquire fills in the replies of verifications. With an error, some are missing.
func (svc *Service) inquire(ctx context.Context, namespace string, all []dependrules.Verification) error {
	type position struct{ task, watch int }
	byPartition := map[routing.Partition][]position{}
	for i, v := range all {
		for k, w := range v.Watches {
			to := routing.Root(namespace, w.Dependent.Queue).Sibling(w.Dependent.Partition)
			byPartition[to] = append(byPartition[to], position{i, k})
		}
	}
	return background.Each(svc.Node, maps.All(byPartition), func(to routing.Partition, positions []position) error {
		ctx, cancel := context.WithTimeout(ctx, messaging.DeliveryTime)
		defer cancel()
		var notes []dependrules.Note
		for _, at := range positions {
			notes = append(notes, dependrules.Inquiry(&all[at.task].Watches[at.watch]))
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
