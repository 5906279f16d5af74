package matching

import (
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
)

// host connects one runner with the features: it starts the calls and jobs that the partition asks for.
type host struct {
	*runner.Runner
	e *Engine
	unreported
	sample loadSample
}

func (h *host) Job(j partition.Job) (next background.Round, ended func()) {
	e, r := h.e, h.Runner
	switch j.Kind {
	case partition.SendMessages:
		next = e.Relay(r, j.Stream)
	case partition.SweepReceipts:
		next = func(ctx context.Context, _ *uint64) (bool, error) { return e.SweepReceipts(ctx, r) }
	case partition.TrimWaiting, partition.TrimDead, partition.ExpireDead:
		next = e.trimService.Job(r, j.Kind)
	case partition.MoveDead:
		next = func(ctx context.Context, from *uint64) (bool, error) { return e.MoveDead(ctx, r, from) }
	case partition.FollowUp:
		next = e.dependentService.Follow(r)
	case partition.VerifyWatches:
		next = e.VerifyWatches(r)
	case partition.ForgetKept:
		next = e.history.Job(r)
	case partition.Withdraw:
		next = e.Withdraw(r)
	case partition.FireJournalTimers:
		next = e.FireTimers(r)
	case partition.RunOperation:
		return e.operationService.Run(r, j.Operation)
	}
	return next, nil
}

func (h *host) Place(q *v1.StoredQueue)      { h.e.Place(h.Runner, q) }
func (h *host) Scale(q *v1.StoredQueue)      { h.e.scaler.Scale(h.Runner, q) }
func (h *host) Leave(c *partition.Partition) { h.report(c, true) }

func (h *host) ForwardPoll(f partition.ForwardPoll) {
	ctx, cancel := context.WithCancel(h.Alive())
	call := &forwardedCall{id: h.e.polls.newID(), breakOff: cancel}
	callerOf(f.P).forwarded = call
	h.Go(func() partition.Event { return h.e.forwardPoll(ctx, h.Runner, f.P, call) },
		func(err error) partition.Event { return partition.PollReturned{P: f.P, Err: err} })
}

func (h *host) CancelForwarded(f partition.CancelForwarded) {
	// The poll may be back, and forwarded anew, before the cancellation is sent.
	call := callerOf(f.P).forwarded
	h.Go(func() partition.Event { return h.e.cancelForwarded(h.Runner, call) },
		func(error) partition.Event { return partition.ForwardCancelled{} })
}

func (h *host) PollChild(f partition.PollChild) {
	h.Go(func() partition.Event { return h.e.pollChild(h.Runner, f.P, f.Offer) },
		func(err error) partition.Event { return partition.PollReturned{P: f.P, Offer: f.Offer, Err: err} })
}

func (h *host) OfferTasks(f partition.OfferTasks) {
	h.Go(func() partition.Event { return h.e.offer(h.Runner, f) },
		func(err error) partition.Event { return partition.OfferReturned{Renewal: f.Renewal, Err: err} })
}

func (h *host) FireSchedules(f partition.FireSchedules) {
	h.Go(func() partition.Event { return h.e.fireSchedules(h.Runner, f) },
		func(error) partition.Event { return partition.SchedulesFired{} })
}

func (h *host) ShareSlots(f partition.ShareSlots) {
	h.Go(func() partition.Event { return h.e.CallForSlots(h.Runner, f) },
		func(error) partition.Event { return f })
}

func (h *host) AskAllowance(f partition.AskAllowance) {
	h.Go(func() partition.Event { return h.e.AskAllowance(h.Runner, f.Ask) },
		func(err error) partition.Event { return partition.AllowanceAnswered{Err: err} })
}

func (h *host) BorrowTokens(f partition.BorrowTokens) {
	h.Go(func() partition.Event { return h.e.BorrowTokens(h.Runner, f.Ask) },
		func(err error) partition.Event { return partition.TokensLent{Err: err} })
}

func (h *host) AskLimit(f partition.AskLimit) {
	h.Go(func() partition.Event {
		return partition.LimitAnswered{AskLimit: f, Answer: convert.LimitAnswer(h.e.CallLimit(h.Alive(), convert.LimitQuestion(f.Ask)))}
	},
		func(error) partition.Event { return partition.LimitAnswered{AskLimit: f} })
}

func (h *host) RecallAllowance(f partition.RecallAllowance) {
	h.Go(func() partition.Event { return h.e.RecallAllowance(h.Runner, f) },
		func(err error) partition.Event { return partition.AllowanceReturned{From: f.From, Err: err} })
}
