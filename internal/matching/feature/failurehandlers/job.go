package failurehandlers

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers/handlerrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Service serves all partitions of a node.
type Service struct{ *background.Node }

// New returns the service of a node.
func New(n *background.Node) *Service { return &Service{n} }

// Withdraw returns the job of that name. Each round goes through all withdrawals of the partition.
func (svc *Service) Withdraw(p background.Partition) background.Round {
	return func(ctx context.Context, _ *uint64) (idle bool, problem error) {
		pause := time.Duration(rows.Never)
		for next := (&rows.Withdrawal{}); next != nil; {
			page, err := readPage(ctx, p, next)
			if err != nil {
				return false, err
			}
			next = nil
			if len(page) > background.PageRows {
				next = page[background.PageRows]
				page = page[:background.PageRows]
			}
			open, err := svc.withdrawPage(ctx, p, page)
			problem = cmp.Or(problem, err)
			for _, w := range open {
				pause = min(pause, handlerrules.Pause(w, p.Time()))
			}
		}
		if pause <= handlerrules.LongestPause {
			p.Post(partition.WithdrawAgain{After: pause})
		}
		return true, problem
	}
}

// readPage returns a page of withdrawals, and the first of the next.
func readPage(ctx context.Context, p background.Partition, from *rows.Withdrawal) ([]*rows.Withdrawal, error) {
	return background.View(ctx, p, func(v *storage.View) (page []*rows.Withdrawal, err error) {
		err = rows.EachWithdrawal(v, p.UID(), from, func(w *rows.Withdrawal) bool {
			page = append(page, w)
			return len(page) <= background.PageRows
		})
		return page, err
	})
}

// withdrawPage takes some withdrawals as far as it can, and returns those that may not be over.
func (svc *Service) withdrawPage(ctx context.Context, p background.Partition, page []*rows.Withdrawal) (open []*rows.Withdrawal, problem error) {
	links := make([]*rows.HandlerLink, len(page))
	for i, w := range page {
		links[i] = &w.Handler
	}
	found := svc.locate(ctx, p.ID().Namespace, links)
	calledOff, err := background.View(ctx, p, func(v *storage.View) ([]bool, error) { return handlerrules.CalledOff(v, p.UID(), page) })
	if err != nil {
		return page, err
	}
	for i, off := range calledOff {
		if off {
			found[i].state = handlerrules.Finished
		}
	}
	// This partition's own outbox sees the withdrawals by itself.
	unsent := slices.DeleteFunc(inState(found, handlerrules.Unsent), func(s *sighting) bool { return s.at == p.ID() })
	withdrawn, problem := svc.ask(ctx, append(unsent, inState(found, handlerrules.Unstarted, handlerrules.Running)...), false)
	states := make([]handlerrules.State, len(page))
	for i, s := range found {
		states[i] = s.state
		problem = cmp.Or(problem, s.err)
		if withdrawn[s.link.ID.String()] {
			states[i] = handlerrules.Finished
		}
		if !states[i].Gone() {
			open = append(open, page[i])
		}
	}
	end := &partition.EndWithdrawals{}
	_, err = background.Lookup(ctx, p, func(v *storage.View) ([]handlerrules.Ended, error) {
		return handlerrules.End(v, p.UID(), page, states)
	}, func(ended []handlerrules.Ended, look uint64) partition.AnyRequest {
		end.Look = look
		end.Ended = ended
		return end
	})
	if err != nil || end.Stale {
		open = page
	}
	return open, cmp.Or(err, problem)
}

// awaitTime bounds what Await adds to a call.
const awaitTime = time.Second

// Await gives the job a moment to try all withdrawals, so that a handler that was waiting is gone when a redrive returns. It does
// not wait for handlers to finish.
func Await(ctx context.Context, p background.Partition) {
	ctx, cancel := context.WithTimeout(ctx, awaitTime)
	defer cancel()
	for pause := pace.Doubling(time.Millisecond, awaitTime/20); ; {
		d := &partition.DescribeWithdrawals{}
		if p.Request(d) != nil || !d.Running || !pause.Sleep(ctx) {
			return
		}
	}
}
