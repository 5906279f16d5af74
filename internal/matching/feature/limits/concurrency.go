package limits

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/slots"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

const (
	// slotsCallTime bounds a root's call to one partition. A frozen node holds up a round for this long.
	slotsCallTime = 2 * time.Second
	// slotsRoundTime is how long a partition waits for a round, and with it the polls that otherwise do not wait.
	slotsRoundTime = 5 * time.Second
)

// slotRounds runs the rounds of a root one after the other. All who call during one round share the next.
type slotRounds struct {
	mu      sync.Mutex
	callers map[int32]bool // of the next round; nil if none is due
	done    chan struct{}  // closed at its end

	// The rest belongs to the round that is running.
	ledger     slots.Ledger
	configured int64 // when the row was changed that the ledger goes by
}

// CallForSlots asks the root for a round.
func (svc *Service) CallForSlots(r *runner.Runner, call partition.ShareSlots) partition.Event {
	// The round may be waiting for this partition to unload, so unloading must not wait for the round.
	ctx, cancel := context.WithTimeout(r.Serving(), slotsRoundTime)
	defer cancel()
	if peer, _, err := svc.Peers.Owner(r.ID().Sibling(0)); err == nil {
		// After an error, the partition calls again if it still lacks slots.
		_, _ = peer.ShareSlots(ctx, &v1.ShareSlotsRequest{Namespace: r.ID().Namespace, Queue: r.ID().Queue, Source: r.ID().Number, Polls: call.Polls})
	}
	return call
}

// ShareSlots runs a round for a partition that lacks slots. Only polls load the root, as in TakeAllowance.
func (svc *Service) ShareSlots(ctx context.Context, req *v1.ShareSlotsRequest) (*v1.ShareSlotsResponse, error) {
	if err := background.CheckNumber(req.GetSource()); err != nil {
		return nil, err
	}
	id := routing.Root(req.GetNamespace(), req.GetQueue())
	if !req.GetPolls() && !svc.InMemory(id) {
		return nil, background.ErrRootNotLoaded
	}
	err := svc.WithRunner(ctx, id, owner.ToUse, func(r *runner.Runner) error {
		select {
		case <-svc.nextRound(r, req.GetSource()):
		case <-ctx.Done():
			return ctx.Err()
		}
		if r.Serving().Err() != nil && req.GetPolls() { // The round was cut short.
			return background.ErrUnloaded
		}
		return nil
	})
	return &v1.ShareSlotsResponse{}, err
}

// nextRound returns a channel that is closed at the end of a round that has not begun yet.
func (svc *Service) nextRound(r *runner.Runner, caller int32) <-chan struct{} {
	rounds := background.State[slotRounds](r)
	rounds.mu.Lock()
	defer rounds.mu.Unlock()
	if rounds.callers == nil {
		callers, done := map[int32]bool{}, make(chan struct{})
		previous := rounds.done
		rounds.callers, rounds.done = callers, done
		svc.Background(func(context.Context) {
			defer close(done)
			// A round can wait for timers. Virtual time would stand still if the next one waited for it on a mutex.
			if previous != nil {
				<-previous
			}
			rounds.mu.Lock()
			rounds.callers = nil
			rounds.mu.Unlock()
			if err := svc.shareSlots(r, callers); err != nil {
				svc.Log.Debug("cannot share the concurrency limit of a queue", "queue", r.ID().String(), "err", err)
			}
		})
	}
	rounds.callers[caller] = true
	return rounds.done
}

// shareSlots runs a round.
func (svc *Service) shareSlots(r *runner.Runner, callers map[int32]bool) error {
	ctx, cancel := context.WithTimeout(r.Serving(), background.StoreTimeout)
	defer cancel()
	rounds := background.State[slotRounds](r)
	// The root itself may have missed a new limit or new partitions.
	row, err := svc.GetRow(ctx, r.ID().Namespace, r.ID().Queue)
	if err != nil || row.GetConfig() == nil || row.GetConfig().Concurrency == nil {
		return err
	}
	if at := row.GetUpdatedAt().AsTime().UnixNano(); at != rounds.configured {
		rounds.configured = at
		rounds.ledger.Reset(int(row.GetConfig().GetConcurrency()), queuerow.CountsOf(row).GetRead())
	}
	// A partition that does not answer keeps its slots. The others can still share the rest.
	missed := svc.collectSlots(ctx, r, rounds.ledger.Begin(callers))
	if err := r.Confirm(ctx); err != nil {
		return err
	}
	return errors.Join(missed, svc.grantSlots(ctx, r, rounds.ledger.Share()))
}

func (svc *Service) collectSlots(ctx context.Context, r *runner.Runner, from map[int32]bool) error {
	var mu sync.Mutex
	return background.Each(svc.Node, maps.All(from), func(n int32, _ bool) error {
		return svc.callSibling(ctx, r, "collect_slots", n, func(ctx context.Context, peer v1.MatchingServiceServer) (bool, error) {
			got, err := peer.CollectSlots(ctx, &v1.CollectSlotsRequest{Namespace: r.ID().Namespace, Queue: r.ID().Queue, Partition: n, Configured: background.State[slotRounds](r).configured})
			if err != nil {
				return false, err
			}
			mu.Lock()
			defer mu.Unlock()
			background.State[slotRounds](r).ledger.Collected(n, slots.Report{
				Ticket: got.GetTicket(), Held: int(got.GetHeld()), Ready: int(got.GetReady()), Polled: int(got.GetPolled()), Served: got.GetServed(),
			})
			return true, nil
		})
	})
}

func (svc *Service) grantSlots(ctx context.Context, r *runner.Runner, grants map[int32]slots.Grant) error {
	return background.Each(svc.Node, maps.All(grants), func(n int32, g slots.Grant) error {
		return svc.callSibling(ctx, r, "grant_slots", n, func(ctx context.Context, peer v1.MatchingServiceServer) (bool, error) {
			resp, err := peer.GrantSlots(ctx, &v1.GrantSlotsRequest{
				Namespace: r.ID().Namespace, Queue: r.ID().Queue, Partition: n, Ticket: g.Ticket, Limit: int64(g.Limit), Slots: int64(g.Slots), Reuse: g.Reuse,
			})
			return resp.GetAccepted(), err
		})
	})
}

// callSibling makes one call to another partition and counts the outcome.
func (svc *Service) callSibling(ctx context.Context, r *runner.Runner, kind string, n int32, call func(context.Context, v1.MatchingServiceServer) (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, slotsCallTime)
	defer cancel()
	var ok bool
	peer, _, err := svc.Peers.Owner(r.ID().Sibling(n))
	if err == nil {
		ok, err = call(ctx, peer)
	}
	svc.Forwarded(kind, ok, err)
	return err
}

func (svc *Service) CollectSlots(ctx context.Context, req *v1.CollectSlotsRequest) (*v1.CollectSlotsResponse, error) {
	var report slots.Report
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition()}
	err := svc.WithWriterRunner(ctx, id, func(r *runner.Runner) error {
		if r.Configured() < req.GetConfigured() {
			_, _ = r.Reload(ctx)
		}
		c := &partition.CollectSlots{}
		if err := r.Call(ctx, c, false); err != nil {
			return err
		}
		report = c.Report
		return r.Confirm(ctx)
	})
	if err != nil {
		return nil, err
	}
	return &v1.CollectSlotsResponse{Ticket: report.Ticket, Held: int64(report.Held), Ready: int64(report.Ready), Polled: int64(report.Polled), Served: report.Served}, nil
}

func (svc *Service) GrantSlots(ctx context.Context, req *v1.GrantSlotsRequest) (*v1.GrantSlotsResponse, error) {
	g := &partition.GrantSlots{Grant: slots.Grant{Ticket: req.GetTicket(), Limit: int(req.GetLimit()), Slots: int(req.GetSlots()), Reuse: req.GetReuse()}}
	// Loading the partition would not help, because the ticket is gone with its owner.
	r := svc.Present(routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition()})
	return &v1.GrantSlotsResponse{Accepted: r != nil && r.Call(ctx, g, false) == nil && g.Accepted}, nil
}
