package workcmd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/push"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// The application may work on after the worker has died or lost its connection. Only a lease holds back both the task and its key,
// so leases last as long as requests may.

// leaseFor returns a lease time that outlasts a request, as far as the server allows. When the request begins, a third of the lease
// may be over, up to 15 s, and the worker may take another moment to extend it.
func leaseFor(timeLimit time.Duration, limits *v1.ServerLimits) time.Duration {
	lease := timeLimit + min(timeLimit/2, 15*time.Second) + 2*time.Second
	lease = max(lease, timeLimit, limits.GetMinLeaseTime().AsDuration()) // The sum can overflow.
	return min(lease, cmp.Or(limits.GetMaxLeaseTime().AsDuration(), 12*time.Hour))
}

// chooseLeaseTime returns the lease time for polls. With retry it waits for the server, which would refuse one beyond its limits.
func (p *pusher) chooseLeaseTime(ctx context.Context, client *switchyard.Client, callTimeout, taskTimeout time.Duration, retry bool) time.Duration {
	for ctx.Err() == nil {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		info, err := client.ServerInfo(call)
		timedOut := call.Err() != nil
		cancel()
		if err == nil {
			p.limits = info.Limits
			break
		}
		if !retry || ctx.Err() != nil || (!timedOut && !errclass.Transient(err)) {
			break // If it matters, the first poll reports it.
		}
		p.sayRarely("server", "cannot reach the server; retrying: "+err.Error())
		pace.Sleep(ctx, time.Second)
	}
	timeLimit := cmp.Or(taskTimeout, push.DefaultTimeout)
	p.leaseTime = leaseFor(timeLimit, p.limits)
	if p.leaseTime < timeLimit {
		p.say(fmt.Sprintf("the server limits leases to %v, so a longer request can overlap with its retry if this worker dies", p.leaseTime))
	}
	return p.leaseTime
}

func leaseOf(ctx context.Context) attempt.Lease { return ctx.Value(attempt.LeaseKey{}).(attempt.Lease) }

// lengthenLease is for a task whose own timeout is longer than the lease of the poll.
func (p *pusher) lengthenLease(ctx context.Context, job *switchyard.Job) {
	if p.leaseTime == 0 || job.Timeout <= push.DefaultTimeout {
		return
	}
	if lease := leaseFor(p.sender.TimeLimit(job), p.limits); lease > p.leaseTime {
		leaseOf(ctx).SetTime(lease)
	}
}

// unknownOutcome wraps the error of an attempt whose work may still be going on.
type unknownOutcome struct {
	error
	// wait keeps the task leased until its time limit is over.
	wait func()
}

func (e *unknownOutcome) Unwrap() error { return e.error }

func (p *pusher) awaitTimeLimit(ctx context.Context, job *switchyard.Job, deadline time.Time, why string) {
	left := time.Until(deadline)
	if left <= 0 {
		return
	}
	p.unknown.Add(1)
	defer p.unknown.Add(-1)
	p.sayRarely("unknown", fmt.Sprintf("task %s may still be running, so it stays leased for %v: %.300s", job.ID, left.Round(time.Second), why))
	job.SetProgress(switchyard.UnknownFraction, fmt.Sprintf("outcome unknown, waiting until %s: %.100s", deadline.UTC().Format(time.RFC3339), why))
	leaseOf(ctx).Keep(time.Until(deadline))
}
