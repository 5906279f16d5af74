package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/steps"
)

// attempts is for every task that is safe to repeat.
const attempts = 3

func (s *shop) work(ctx context.Context) error {
	mux := switchyard.NewMux()
	switchyard.Handle(mux, "send_email", s.sendEmail)
	switchyard.Handle(mux, "apply_event", s.applyEvent)
	switchyard.HandleResult(mux, "fulfil", s.fulfil)
	switchyard.HandleResult(mux, "pack", s.pack)
	switchyard.Handle(mux, "refund_failed", s.refundFailed)
	queues := []switchyard.WorkerQueue{{Name: "emails"}, {Name: "accounts"}, {Name: "orders"}}
	return switchyard.NewMultiWorker(s.client, queues, mux, switchyard.WorkerOptions{}).Run(ctx)
}

// sendEmail has one attempt, because a mail server takes no idempotency key.
func (s *shop) sendEmail(ctx context.Context, _ *switchyard.Job, e email) error {
	return s.record(ctx, "email", e.To, nil, "")
}

func (s *shop) applyEvent(ctx context.Context, job *switchyard.Job, e event) error {
	return s.record(ctx, "event", e.Account, e.Number, job.ID)
}

func (s *shop) fulfil(ctx context.Context, _ *switchyard.Job, o order) (outcome, error) {
	err := steps.Do(ctx, "charge", func(ctx context.Context) error {
		return s.record(ctx, "charge", o.ID, o.Customer, steps.Key(ctx, "charge"))
	})
	if err != nil {
		return outcome{}, err
	}

	approved, _, err := steps.Receive[bool](ctx, "approved", 72*time.Hour)
	if err != nil {
		return outcome{}, err // A wait ends the run with an error too.
	}
	if !approved {
		return s.refundStep(ctx, o)
	}

	labels, err := packAll(ctx, o)
	if _, failed := errors.AsType[*steps.Failed](err); failed {
		return s.refundStep(ctx, o)
	}
	if err != nil {
		return outcome{}, err
	}

	err = steps.Do(ctx, "ship", func(ctx context.Context) error {
		return s.record(ctx, "ship", o.ID, labels, steps.Key(ctx, "ship"))
	})
	return outcome{State: "shipped", Order: o.ID, Customer: o.Customer, Labels: labels}, err
}

// packAll runs a child for each item, and returns their labels.
func packAll(ctx context.Context, o order) ([]string, error) {
	var children []switchyard.Task
	for _, item := range o.Items {
		child, err := switchyard.NewTask("pack", parcel{Order: o.ID, Customer: o.Customer, Item: item})
		if err != nil {
			return nil, err
		}
		child.MaxAttempts = attempts
		children = append(children, child)
	}
	return steps.Gather[string](ctx, "pack", "orders", children...)
}

func (s *shop) pack(ctx context.Context, job *switchyard.Job, p parcel) (string, error) {
	if p.Item == "piano" {
		return "", switchyard.NotRetryable(errors.New("it fits into no box"))
	}
	label := p.Item + " for " + p.Customer
	return label, s.record(ctx, "pack", p.Order, label, job.ID)
}

func (s *shop) refundStep(ctx context.Context, o order) (outcome, error) {
	err := steps.Do(ctx, "refund", func(ctx context.Context) error { return s.refund(ctx, o) })
	return outcome{State: "refunded", Order: o.ID, Customer: o.Customer}, err
}

// refundFailed is the failure handler of fulfil, which may have died at any step.
func (s *shop) refundFailed(ctx context.Context, _ *switchyard.Job, o order) error {
	effects, err := s.effectsOn(ctx, o.ID)
	if err != nil {
		return err
	}
	if slices.Contains(effects, "charge") && !slices.Contains(effects, "ship") {
		return s.refund(ctx, o)
	}
	return nil
}

// refund takes its key from the order, because two different tasks can ask for it.
func (s *shop) refund(ctx context.Context, o order) error {
	return s.record(ctx, "refund", o.ID, o.Customer, "refund "+o.ID)
}
