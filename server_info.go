package switchyard

import (
	"context"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

// Errors of Client.ServerInfo, for comparisons with errors.Is.
var (
	ErrFeatureNotEnabled = taskerr.Sentinel(reason.FeatureNotEnabled, "the feature needs a higher feature level")
	ErrUnknownFeature    = taskerr.Sentinel(reason.UnknownFeature, "the server does not support the feature")
	ErrUnknownMethod     = taskerr.Sentinel(reason.UnknownMethod, "the server does not support the call")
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
	r, err := c.rpc.ServerInfo(ctx, require...)
	return ServerInfo{
		Version: r.GetVersion(), Node: r.GetNode(), Level: int(r.GetLevel()), NewestLevel: int(r.GetNewestLevel()), Features: r.GetFeatures(),
		PendingFeatures: r.GetPendingFeatures(), Limits: r.GetLimits(), Now: timeOf(r.GetNow()), TestClock: r.GetTestClock(),
	}, err
}

// requireSettings checks the settings of a task or a queue that an older server would silently ignore.
func (c *Client) requireSettings(ctx context.Context, timeout, keepResult, keepCompleted bool) (err error) {
	if timeout {
		err = c.rpc.Require(ctx, rpc.FeatureTimeouts, "Timeout")
	}
	if keepResult && err == nil {
		err = c.rpc.Require(ctx, rpc.FeatureResults, "KeepResult")
	}
	if keepCompleted && err == nil {
		err = c.rpc.Require(ctx, rpc.FeatureKeepCompleted, "KeepCompleted")
	}
	return err
}

func (c *Client) requireForTask(ctx context.Context, t *Task) error {
	if t.OnFailure != nil {
		if err := c.requireHandled(ctx, t.OnFailure.OnCancel, "OnCancel"); err != nil {
			return err
		}
		if err := c.rpc.Require(ctx, rpc.FeatureFailureHandlers, "OnFailure"); err != nil {
			return err
		}
	}
	if t.ChildrenInherit {
		if err := c.rpc.Require(ctx, rpc.FeatureParallelWaits, "ChildrenInherit"); err != nil {
			return err
		}
	}
	if err := c.requireCost(ctx, t.Cost); err != nil {
		return err
	}
	return c.requireSettings(ctx, t.Timeout != 0, t.KeepResult != 0, t.KeepCompleted != 0)
}

func (c *Client) requireCost(ctx context.Context, cost Cost) error {
	if len(cost) == 0 {
		return nil
	}
	return c.rpc.Require(ctx, rpc.FeatureLimits, "Cost")
}

func (c *Client) requireForQueue(ctx context.Context, q *QueueConfig) error {
	if q.LimitDeadRuns {
		if err := c.rpc.Require(ctx, rpc.FeatureStepOperations, "LimitDeadRuns"); err != nil {
			return err
		}
	}
	if q.Limit != "" || q.Breaker {
		if err := c.rpc.Require(ctx, rpc.FeatureLimits, "a queue's Limit or Breaker"); err != nil {
			return err
		}
	}
	if q.RateBurst != 0 {
		if err := c.rpc.Require(ctx, rpc.FeatureRateBurst, "RateBurst"); err != nil {
			return err
		}
	}
	return c.requireSettings(ctx, q.Timeout != 0, q.KeepResult != 0, q.KeepCompleted != 0 || q.KeepCompletedBytes != 0)
}
