package matching

import (
	"context"
	"errors"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/slots"
)

// The rounds in which a root shares out the concurrency limit of its queue; package slots has the protocol.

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

// callForSlots asks the root for a round.
func (o *runner) callForSlots(call partition.ShareSlots) {
	// The round may be waiting for this partition to unload, so unloading must not wait for the round.
	ctx, cancel := context.WithTimeout(o.offers, slotsRoundTime)
	defer cancel()
	if peer, _, err := o.engine.peers.Owner(o.id.Sibling(0)); err == nil {
		// After an error, the partition calls again if it still lacks slots.
		_, _ = peer.ShareSlots(ctx, &v1.ShareSlotsRequest{Namespace: o.id.Namespace, Queue: o.id.Queue, Source: o.id.Number, Polls: call.Polls})
	}
	o.internal(call)
}

// ShareSlots implements v1.MatchingServiceServer. Only polls load the root, as in TakeAllowance.
func (e *Engine) ShareSlots(ctx context.Context, req *v1.ShareSlotsRequest) (*v1.ShareSlotsResponse, error) {
	if err := checkNumber(req.GetSource()); err != nil {
		return nil, err
	}
	id := routing.Root(req.GetNamespace(), req.GetQueue())
	if !req.GetPolls() && e.present(id) == nil {
		return nil, errRootNotLoaded
	}
	err := e.retryUnloaded(ctx, id, false, func(o *runner) error {
		select {
		case <-o.nextRound(req.GetSource()):
		case <-ctx.Done():
			return ctx.Err()
		}
		if o.offers.Err() != nil && req.GetPolls() { // The round was cut short.
			return errUnloaded
		}
		return nil
	})
	return &v1.ShareSlotsResponse{}, err
}

// nextRound returns a channel that is closed at the end of a round that has not begun yet.
func (o *runner) nextRound(caller int32) <-chan struct{} {
	r := &o.rounds
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.callers == nil {
		callers, done := map[int32]bool{}, make(chan struct{})
		previous := r.done
		r.callers, r.done = callers, done
		o.engine.background(func(context.Context) {
			defer close(done)
			// A round can wait for timers. Virtual time would stand still if the next one waited for it on a mutex.
			if previous != nil {
				<-previous
			}
			r.mu.Lock()
			r.callers = nil
			r.mu.Unlock()
			if err := o.shareSlots(callers); err != nil {
				o.engine.log.Debug("cannot share the concurrency limit of a queue", "queue", o.id.String(), "err", err)
			}
		})
	}
	r.callers[caller] = true
	return r.done
}

// shareSlots runs a round.
func (o *runner) shareSlots(callers map[int32]bool) error {
	ctx, cancel := context.WithTimeout(o.offers, storeTimeout)
	defer cancel()
	e, r := o.engine, &o.rounds
	// The root itself may have missed a new limit or new partitions.
	row, err := e.GetRow(ctx, o.id.Namespace, o.id.Queue)
	if err != nil || row.GetConfig() == nil || row.GetConfig().Concurrency == nil {
		return err
	}
	if at := row.GetUpdatedAt().AsTime().UnixNano(); at != r.configured {
		r.configured = at
		r.ledger.Reset(int(row.GetConfig().GetConcurrency()), queues.CountsOf(row).GetRead())
	}
	// A partition that does not answer keeps its slots. The others can still share the rest.
	missed := o.collectSlots(ctx, r.ledger.Begin(callers))
	if err := e.confirm(ctx, o); err != nil {
		return err
	}
	return errors.Join(missed, o.grantSlots(ctx, r.ledger.Share()))
}

func (o *runner) collectSlots(ctx context.Context, from map[int32]bool) error {
	var mu sync.Mutex
	return eachOf(o.engine, from, func(n int32, _ bool) error {
		return o.callSibling(ctx, "collect_slots", n, func(ctx context.Context, peer v1.MatchingServiceServer) (bool, error) {
			got, err := peer.CollectSlots(ctx, &v1.CollectSlotsRequest{Namespace: o.id.Namespace, Queue: o.id.Queue, Partition: n, Configured: o.rounds.configured})
			if err != nil {
				return false, err
			}
			mu.Lock()
			defer mu.Unlock()
			o.rounds.ledger.Collected(n, slots.Report{
				Ticket: got.GetTicket(), Held: int(got.GetHeld()), Ready: int(got.GetReady()), Polled: int(got.GetPolled()), Served: got.GetServed(),
			})
			return true, nil
		})
	})
}

func (o *runner) grantSlots(ctx context.Context, grants map[int32]slots.Grant) error {
	return eachOf(o.engine, grants, func(n int32, g slots.Grant) error {
		return o.callSibling(ctx, "grant_slots", n, func(ctx context.Context, peer v1.MatchingServiceServer) (bool, error) {
			resp, err := peer.GrantSlots(ctx, &v1.GrantSlotsRequest{
				Namespace: o.id.Namespace, Queue: o.id.Queue, Partition: n, Ticket: g.Ticket, Limit: int64(g.Limit), Slots: int64(g.Slots), Reuse: g.Reuse,
			})
			return resp.GetAccepted(), err
		})
	})
}

// callSibling makes one call to another partition and counts the outcome.
func (o *runner) callSibling(ctx context.Context, kind string, n int32, call func(context.Context, v1.MatchingServiceServer) (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, slotsCallTime)
	defer cancel()
	var ok bool
	peer, _, err := o.engine.peers.Owner(o.id.Sibling(n))
	if err == nil {
		ok, err = call(ctx, peer)
	}
	o.engine.metrics.forward(kind, ok, err)
	return err
}

// CollectSlots implements v1.MatchingServiceServer.
func (e *Engine) CollectSlots(ctx context.Context, req *v1.CollectSlotsRequest) (*v1.CollectSlotsResponse, error) {
	var r slots.Report
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition()}
	err := e.withWriter(ctx, id, func(o *runner) error {
		o.configuring.Lock()
		behind := o.configured < req.GetConfigured()
		o.configuring.Unlock()
		if behind {
			e.reread(ctx, o)
		}
		c := &partition.CollectSlots{}
		if err := o.doUnnoticed(ctx, c); err != nil {
			return err
		}
		r = c.Report
		return e.confirm(ctx, o)
	})
	if err != nil {
		return nil, err
	}
	return &v1.CollectSlotsResponse{Ticket: r.Ticket, Held: int64(r.Held), Ready: int64(r.Ready), Polled: int64(r.Polled), Served: r.Served}, nil
}

// GrantSlots implements v1.MatchingServiceServer.
func (e *Engine) GrantSlots(ctx context.Context, req *v1.GrantSlotsRequest) (*v1.GrantSlotsResponse, error) {
	g := &partition.GrantSlots{Grant: slots.Grant{Ticket: req.GetTicket(), Limit: int(req.GetLimit()), Slots: int(req.GetSlots()), Reuse: req.GetReuse()}}
	// Loading the partition would not help, because the ticket is gone with its owner.
	o := e.present(routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition()})
	return &v1.GrantSlotsResponse{Accepted: o != nil && o.doUnnoticed(ctx, g) == nil && g.Accepted}, nil
}
