package rpc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// The features that the client asks about, by the names that servers give them.
const (
	FeatureResults         = "results"
	FeatureKeepCompleted   = "keep_completed"
	FeatureProgress        = "progress"
	FeatureWatchLeases     = "watch_leases"
	FeatureTimeouts        = "timeouts"
	FeatureErrorParts      = "error_parts"
	FeatureCompleteAndPoll = "complete_and_poll"
	FeatureFailureHandlers = "failure_handlers"
	FeatureSteps           = "steps"
	FeatureParallelWaits   = "parallel_waits"
	FeatureMessages        = "messages"
	FeatureStepOperations  = "step_operations"
	FeatureFullSearch      = "full_search"
	FeatureRateBurst       = "rate_burst"
	FeatureOnlyKinds       = "only_kinds"
	FeatureHandledFailures = "handled_failures"
	FeatureHistory         = "history"
	FeatureWaitAddresses   = "wait_addresses"
	FeatureFinishSteps     = "finish_steps"
	FeatureRenamedSteps    = "renamed_steps"
	FeatureRunWarnings     = "run_warnings"
	FeatureLargeGathers    = "large_gathers"
	FeatureCancelUnique    = "cancel_unique"
	FeatureErasure         = "erasure"
	FeatureStreams         = "streams"
	FeatureEncodedErrors   = "encoded_errors"
	FeatureLimits          = "limits"

	FeatureDeferredTimeouts = "deferred_timeouts"
)

const (
	// factsLast is how long an answer is believed. The level of a cluster can rise, and its limits can change.
	factsLast = 30 * time.Second
	// FactsWait is how long a server may take to answer, and the pause after one has not.
	FactsWait = 3 * time.Second
	// requestSlack is the room in a request for all but its results.
	requestSlack = 1 << 10
)

// Facts is what the client believes about its server.
type Facts struct {
	Limits   *v1.ServerLimits
	features []string
	// known is false until a server has answered.
	known bool
	stale time.Time
}

func factsOf(info *v1.GetServerInfoResponse) *Facts {
	return &Facts{Limits: info.GetLimits(), features: info.GetFeatures(), known: true, stale: time.Now().Add(factsLast)}
}

// Has reports whether the server is known to have a feature.
func (f *Facts) Has(feature string) bool { return f != nil && slices.Contains(f.features, feature) }

// MayHave assumes the best of a server that has not answered. If that is wrong, it ignores the request's new fields or
// refuses them; see Client.RefusedFeature.
func (f *Facts) MayHave(feature string) bool { return f == nil || !f.known || f.Has(feature) }

// BatchItems returns how many items a request may have, up to most.
func (f *Facts) BatchItems(most int) int {
	if f == nil {
		return most
	}
	return min(most, cmp.Or(int(f.Limits.GetBatchItems()), most))
}

// factsCache asks the server when somebody needs to know, and from then on in the background.
type factsCache struct {
	last atomic.Pointer[Facts]

	mu     sync.Mutex
	asking chan struct{} // closed with the answer
}

// PeekFacts never waits, so it returns nil at first.
func (c *Client) PeekFacts() *Facts {
	f := c.facts.last.Load()
	if f == nil || time.Now().After(f.stale) {
		c.askFacts()
	}
	return f
}

// LastFacts neither waits nor asks, so it can return nil.
func (c *Client) LastFacts() *Facts { return c.facts.last.Load() }

// Facts waits for the first answer, but not for long. It can return nil.
func (c *Client) Facts(ctx context.Context) *Facts {
	if c.facts.last.Load() == nil {
		select {
		case <-c.askFacts():
		case <-ctx.Done():
		}
	}
	return c.PeekFacts()
}

func (c *Client) askFacts() <-chan struct{} {
	s := &c.facts
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.asking != nil {
		return s.asking
	}
	answered := make(chan struct{})
	s.asking = answered
	c.Flights.Add(1)
	go func() {
		defer c.Flights.Done()
		ctx, cancel := context.WithTimeout(c.Ctx, FactsWait)
		defer cancel()
		info, err := c.serverInfo(ctx, nil)
		var f Facts
		if err == nil || reason.Of(err) == reason.UnknownMethod {
			f = *factsOf(info)
		} else {
			if last := s.last.Load(); last != nil {
				f = *last
			}
			f.stale = time.Now().Add(FactsWait)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.last.Store(&f)
		s.asking = nil
		close(answered)
	}()
	return answered
}

// RefusedFeature reports whether a request has failed because it relied on a feature. The client then does without
// all of them for a while.
func (c *Client) RefusedFeature(err error) bool {
	if reason.Of(err) != reason.FeatureNotEnabled {
		return false
	}
	c.facts.last.Store(&Facts{known: true, stale: time.Now().Add(FactsWait)})
	return true
}

// Require returns an error unless the server is known to have a feature. what needs it.
func (c *Client) Require(ctx context.Context, feature, what string) error {
	if c.Facts(ctx).Has(feature) {
		return nil
	}
	info, err := c.ServerInfo(ctx, feature)
	if reason.Of(err) == reason.UnknownMethod {
		err = reason.New(codes.Unimplemented, reason.UnknownFeature, nil, "the server has no feature %q; it is older than the client", feature)
	}
	if err != nil {
		return fmt.Errorf("cannot use %s: %w", what, err)
	}
	c.facts.last.Store(factsOf(info))
	return nil
}

// RequestRoom returns how many bytes of items fit into a request.
func (c *Client) RequestRoom(f *Facts) int {
	limit := 16 << 20 // the servers' default
	if f != nil {
		limit = cmp.Or(int(f.Limits.GetRequestBytes()), limit)
	}
	return min(limit, c.MaxMessage) - requestSlack
}

// ServerInfo asks the server, with retries.
func (c *Client) ServerInfo(ctx context.Context, require ...string) (info *v1.GetServerInfoResponse, err error) {
	err = c.Do(ctx, "get info", "of the server", func(ctx context.Context, _ bool) (err error) {
		info, err = c.serverInfo(ctx, require)
		return err
	})
	return info, err
}

func (c *Client) serverInfo(ctx context.Context, require []string) (*v1.GetServerInfoResponse, error) {
	r, err := v1.NewServerServiceClient(c.Hot).GetServerInfo(ctx, &v1.GetServerInfoRequest{Require: require})
	// Release 1c08e9f6 takes every method that it does not know for an operator's.
	if why := reason.Of(err); why == reason.AdminOnly || why == reason.AccessDenied {
		err = reason.New(codes.Unimplemented, reason.UnknownMethod, nil, "the server has no method GetServerInfo; it is older than the client")
	}
	return r, err
}
