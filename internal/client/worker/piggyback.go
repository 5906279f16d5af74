package worker

import (
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// Completions piggyback on a poll that is about to leave, which saves a call and a sync. They never wait for one.

const (
	// piggybackWait is the longest wait of a poll with completions. They take effect at once, but are acknowledged only with its answer.
	piggybackWait = 50 * time.Millisecond
	// maxPiggybacked fit into a poll, unless they have results.
	maxPiggybacked = 64
	// A poll does not tell how long a round trip takes, so completions travel alone after this many polls with some.
	piggybacksPerMeasure = 16
)

// piggybacked has the completions for the next poll. The lock of dispatch guards all but enabled.
type piggybacked struct {
	// enabled says that the server takes them, and that polls have been coming back soon.
	enabled atomic.Bool
	acks    []ack
	bytes   int
	// credit is how many polls can have some before the next measurement.
	credit int
}

func (r *piggybacked) wanted() bool { return r.credit > 0 && r.enabled.Load() }

func (r *piggybacked) take() []ack {
	acks := r.acks
	r.acks = nil
	r.bytes = 0
	if acks != nil {
		r.credit--
	}
	return acks
}

// piggyback reports whether a poll will take the completion of a handler that is about to become free.
func (d *dispatch) piggyback(a ack) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	r := &d.piggybacked
	if d.stopping || d.idlePollers == 0 || !r.wanted() || len(r.acks) >= maxPiggybacked || r.bytes+a.size() > api.PollCompleteBytes {
		return false
	}
	r.acks = append(r.acks, a)
	r.bytes += a.size()
	if len(r.acks) == 1 {
		d.room.Signal() // If that poller finds no room for tasks, it sends them alone.
	}
	return true
}

// expectsPiggybacked reports whether a further poll should leave only with the next completion, because that is a matter of moments.
// Another poll is at the server meanwhile, so a handler that is slow after all keeps no task waiting.
func (d *dispatch) expectsPiggybacked() bool {
	tasks := d.running + d.waiting
	return d.polls > 0 && d.piggybacked.acks == nil && d.piggybacked.wanted() && tasks > 0 && tasks <= maxPiggybacked && d.busy < d.handled*d.roundTrip/4
}

// takesPiggybacked reports whether the server is known to accept as many completions as a poll can have. Interceptors are promised a call
// of CompleteTasks, so a client that may have some sends none.
func takesPiggybacked(c *rpc.Client) bool {
	f := c.PeekFacts()
	return !c.Intercepted && f.Has(rpc.FeatureCompleteAndPoll) &&
		f.Limits.GetBatchItems() >= maxPiggybacked && f.Limits.GetRequestBytes() >= 4*api.PollCompleteBytes
}

// piggybackedProto returns the field complete of a poll.
func (s *source) piggybackedProto(acks []ack) *v1.CompleteTasksRequest {
	if acks == nil {
		return nil
	}
	request := &v1.CompleteTasksRequest{LeaseTokens: make([][]byte, len(acks)), AcceptExpired: s.worker.opts.AcceptExpired}
	results := valueBytes(acks) > 0
	for i, a := range acks {
		request.LeaseTokens[i] = a.token
		if a.result != nil {
			request.Results = append(request.Results, a.result.Proto())
		} else if results {
			request.Results = append(request.Results, &v1.Value{})
		}
	}
	return request
}

// settlePiggybacked takes the answer to the completions of a poll, which is nil if there was none, and repeats those that are still open.
func (s *source) settlePiggybacked(acks []ack, answer *wire.ItemsResponse) {
	r := &s.worker.results
	if answer != nil {
		s.warnOfUnread(acks, answer.Unread)
		left := r.sort(&s.complete, acks, answer.Errs, 1)
		r.acknowledged(acks, left)
		acks = left
	}
	for i := range acks {
		acks[i].tried = true
	}
	s.completeAlone(acks)
}

// completeAlone sends completions that count as open already.
func (s *source) completeAlone(acks []ack) {
	for _, a := range acks {
		s.complete.share.Submit(a, 1, a.size(), false)
	}
}
