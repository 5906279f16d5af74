package switchyard

import (
	"context"
	"slices"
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
		Version: r.GetVersion(), Level: int(r.GetLevel()), NewestLevel: int(r.GetNewestLevel()), Features: r.GetFeatures(),
		PendingFeatures: r.GetPendingFeatures(), Limits: r.GetLimits(), Now: timeOf(r.GetNow()), TestClock: r.GetTestClock(),
	}, err
}
