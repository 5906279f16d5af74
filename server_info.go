package switchyard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Errors of Client.ServerInfo, for comparisons with errors.Is.
var (
	ErrFeatureNotEnabled = sentinel(reason.FeatureNotEnabled, "the feature needs a higher feature level")
	ErrUnknownFeature    = sentinel(reason.UnknownFeature, "the server does not support the feature")
	ErrUnknownMethod     = sentinel(reason.UnknownMethod, "the server does not support the call")
)

// ServerInfo says what a server can do.
type ServerInfo struct {
	// Version is the tag or the commit from which the server was built.
	Version string
	// Node is the name of the node in its cluster, or empty for a single node.
	Node string
	// Level is the feature level of the cluster, and NewestLevel the highest
	// one that the server supports. They differ until an upgrade is finished.
	Level, NewestLevel int
	// Features are the names of those that can be used. PendingFeatures need a
	// higher level.
	Features, PendingFeatures []string
	// Limits are those on a request.
	Limits *v1.ServerLimits
	// Now is the time by which the server runs its tasks. TestClock says that tests
	// can advance it.
	Now       time.Time
	TestClock bool
}

// Has reports whether a feature can be used.
func (i ServerInfo) Has(feature string) bool { return slices.Contains(i.Features, feature) }

// ServerInfo returns the version, the features and the limits of the server
// that answers. A server ignores fields that it does not know, so name the
// features that your program relies on: the call then fails with
// ErrFeatureNotEnabled or ErrUnknownFeature unless all of them can be used. It
// fails with ErrUnknownMethod if the server is older than this call.
func (c *Client) ServerInfo(ctx context.Context, require ...string) (ServerInfo, error) {
	var out ServerInfo
	err := c.do(ctx, "get info", "of the server", func(ctx context.Context, _ bool) (err error) {
		out, err = c.serverInfo(ctx, require)
		return err
	})
	return out, err
}

func (c *Client) serverInfo(ctx context.Context, require []string) (ServerInfo, error) {
	r, err := v1.NewServerServiceClient(c.hot).GetServerInfo(ctx, &v1.GetServerInfoRequest{Require: require})
	// Release 1c08e9f6 takes every method that it does not know for an operator's.
	if why := reason.Of(err); why == reason.AdminOnly || why == reason.AccessDenied {
		err = reason.New(codes.Unimplemented, reason.UnknownMethod, nil, "the server has no method GetServerInfo; it is older than the client")
	}
	return ServerInfo{
		Version: r.GetVersion(), Node: r.GetNode(), Level: int(r.GetLevel()), NewestLevel: int(r.GetNewestLevel()), Features: r.GetFeatures(),
		PendingFeatures: r.GetPendingFeatures(), Limits: r.GetLimits(), Now: timeOf(r.GetNow()), TestClock: r.GetTestClock(),
	}, err
}

// The features that the client asks about, by the names that servers give them.
const (
	featureResults         = "results"
	featureKeepCompleted   = "keep_completed"
	featureProgress        = "progress"
	featureWatchLeases     = "watch_leases"
	featureTimeouts        = "timeouts"
	featureErrorParts      = "error_parts"
	featureCompleteAndPoll = "complete_and_poll"
	featureFailureHandlers = "failure_handlers"
	featureSteps           = "steps"
	featureParallelWaits   = "parallel_waits"
	featureMessages        = "messages"
	featureStepOperations  = "step_operations"
	featureRateBurst       = "rate_burst"
	featureOnlyKinds       = "only_kinds"
)

const (
	// factsLast is how long an answer is believed. The level of a cluster can rise, and its limits can change.
	factsLast = 30 * time.Second
	// factsWait is how long a server may take to answer, and the pause after one has not.
	factsWait = 3 * time.Second
	// requestSlack is the room in a request for all but its results.
	requestSlack = 1 << 10
)

// facts is what the client believes about its server.
type facts struct {
	ServerInfo
	// known is false until a server has answered.
	known bool
	stale time.Time
}

// has assumes the best of a server that has not answered. If that is wrong, it ignores the request's new fields or
// refuses them; see Client.refusedFeature.
func (f *facts) has(feature string) bool { return f == nil || !f.known || f.Has(feature) }

// batchItems returns how many items a request may have, up to most.
func (f *facts) batchItems(most int) int {
	if f == nil {
		return most
	}
	return min(most, cmp.Or(int(f.Limits.GetBatchItems()), most))
}

// factsCache asks the server when somebody needs to know, and from then on in the background.
type factsCache struct {
	last atomic.Pointer[facts]

	mu     sync.Mutex
	asking chan struct{} // closed with the answer
}

// peekFacts never waits, so it returns nil at first.
func (c *Client) peekFacts() *facts {
	f := c.server.last.Load()
	if f == nil || time.Now().After(f.stale) {
		c.askFacts()
	}
	return f
}

// facts waits for the first answer, but not for long. It can return nil.
func (c *Client) facts(ctx context.Context) *facts {
	if c.server.last.Load() == nil {
		select {
		case <-c.askFacts():
		case <-ctx.Done():
		}
	}
	return c.peekFacts()
}

func (c *Client) askFacts() <-chan struct{} {
	s := &c.server
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.asking != nil {
		return s.asking
	}
	answered := make(chan struct{})
	s.asking = answered
	c.flights.Add(1)
	go func() {
		defer c.flights.Done()
		ctx, cancel := context.WithTimeout(c.ctx, factsWait)
		defer cancel()
		info, err := c.serverInfo(ctx, nil)
		var f facts
		if err == nil || errors.Is(reason.From(err), ErrUnknownMethod) {
			f = facts{info, true, time.Now().Add(factsLast)}
		} else {
			if last := s.last.Load(); last != nil {
				f = *last
			}
			f.stale = time.Now().Add(factsWait)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.last.Store(&f)
		s.asking = nil
		close(answered)
	}()
	return answered
}

// refusedFeature reports whether a request has failed because it relied on a feature. The client then does without
// all of them for a while.
func (c *Client) refusedFeature(err error) bool {
	if reason.Of(err) != reason.FeatureNotEnabled {
		return false
	}
	c.server.last.Store(&facts{known: true, stale: time.Now().Add(factsWait)})
	return true
}

// require returns an error unless the server is known to have a feature. what needs it.
func (c *Client) require(ctx context.Context, feature, what string) error {
	if f := c.facts(ctx); f != nil && f.Has(feature) {
		return nil
	}
	info, err := c.ServerInfo(ctx, feature)
	if errors.Is(err, ErrUnknownMethod) {
		err = reason.New(codes.Unimplemented, reason.UnknownFeature, nil, "the server has no feature %q; it is older than the client", feature)
	}
	if err != nil {
		return fmt.Errorf("cannot use %s: %w", what, err)
	}
	c.server.last.Store(&facts{info, true, time.Now().Add(factsLast)})
	return nil
}

// requireSettings checks the settings of a task or a queue that an older server would silently ignore.
func (c *Client) requireSettings(ctx context.Context, timeout, keepResult, keepCompleted bool) (err error) {
	if timeout {
		err = c.require(ctx, featureTimeouts, "Timeout")
	}
	if keepResult && err == nil {
		err = c.require(ctx, featureResults, "KeepResult")
	}
	if keepCompleted && err == nil {
		err = c.require(ctx, featureKeepCompleted, "KeepCompleted")
	}
	return err
}

func (c *Client) requireForTask(ctx context.Context, t *Task) error {
	if t.OnFailure != nil {
		if err := c.requireHandled(ctx, t.OnFailure.OnCancel, "OnCancel"); err != nil {
			return err
		}
		if err := c.require(ctx, featureFailureHandlers, "OnFailure"); err != nil {
			return err
		}
	}
	if t.ChildrenInherit {
		if err := c.require(ctx, featureParallelWaits, "ChildrenInherit"); err != nil {
			return err
		}
	}
	return c.requireSettings(ctx, t.Timeout != 0, t.KeepResult != 0, t.KeepCompleted != 0)
}

func (c *Client) requireForQueue(ctx context.Context, q *QueueConfig) error {
	if q.LimitDeadRuns {
		if err := c.require(ctx, featureStepOperations, "LimitDeadRuns"); err != nil {
			return err
		}
	}
	if q.RateBurst != 0 {
		if err := c.require(ctx, featureRateBurst, "RateBurst"); err != nil {
			return err
		}
	}
	return c.requireSettings(ctx, q.Timeout != 0, q.KeepResult != 0, q.KeepCompleted != 0 || q.KeepCompletedBytes != 0)
}

// requestRoom returns how many bytes of items fit into a request.
func (c *Client) requestRoom(f *facts) int {
	limit := 16 << 20 // the servers' default
	if f != nil {
		limit = cmp.Or(int(f.Limits.GetRequestBytes()), limit)
	}
	return min(limit, c.opts.maxMessage) - requestSlack
}
