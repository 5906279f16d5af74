package frontend

import (
	"context"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/version"
)

// maxRequired limits the features that one call can ask for.
const maxRequired = 100

// require returns an error unless a feature can be used. A check of a request calls it for every field that an earlier
// feature level cannot store or pass on.
func (f *Frontend) require(name string) error { return Require(f.level, name) }

// Require returns an error unless a feature can be used at the level of a gate.
func Require(gate *feature.Gate, name string) error {
	wanted, ok := feature.Named(name)
	if !ok {
		return reason.New(codes.Unimplemented, reason.UnknownFeature, nil,
			"version %s of the server has no feature %.100q; it may be older than the client", version.String(), name)
	}
	if level := gate.Level(); level < wanted.Level {
		return reason.New(codes.FailedPrecondition, reason.FeatureNotEnabled,
			map[string]string{"feature": name, "level": strconv.Itoa(int(wanted.Level))},
			"the feature %s needs feature level %d, but the cluster is at %d; once all nodes are upgraded, run: %s", name, wanted.Level, level, feature.FinishCommand)
	}
	return nil
}

func (f *Frontend) GetServerInfo(ctx context.Context, req *v1.GetServerInfoRequest) (*v1.GetServerInfoResponse, error) {
	return serve(ctx, f, v1.ServerService_GetServerInfo_FullMethodName, req, f.serverInfo, func() error {
		if n := len(req.Require); n > maxRequired {
			return tooLarge(reason.InvalidRequest, "require", maxRequired, "require has %d features, but at most %d are allowed", n, maxRequired)
		}
		for _, name := range req.Require {
			if err := f.require(name); err != nil {
				return err
			}
		}
		if req.Identify {
			return f.require(feature.RelayedTasks)
		}
		return nil
	})
}

func (f *Frontend) serverInfo(ctx context.Context, req *v1.GetServerInfoRequest) (*v1.GetServerInfoResponse, error) {
	level, l := f.level.Level(), f.Limits()
	resp := &v1.GetServerInfoResponse{Version: version.String(), Level: uint32(level), NewestLevel: uint32(feature.Newest), Limits: &v1.ServerLimits{
		PayloadBytes: int32(l.PayloadBytes), BatchItems: int32(l.BatchItems), RequestBytes: int32(l.RequestBytes),
		NameBytes: int32(l.NameBytes), KindBytes: int32(l.KindBytes), IdentityBytes: int32(l.IdentityBytes),
		HeaderCount: int32(l.HeaderCount), HeaderBytes: int32(l.HeaderBytes), ErrorBytes: int32(l.ErrorBytes),
		PollTasks: int32(l.PollTasks), PollWait: durationpb.New(l.PollWait),
		MinLeaseTime: durationpb.New(l.MinLeaseTime), MaxLeaseTime: durationpb.New(l.MaxLeaseTime),
		Delay: durationpb.New(l.Delay), TimeToLive: durationpb.New(l.TimeToLive),
		MaxAttempts: int32(l.MaxAttempts), PageSize: int32(l.PageSize),
		ResultBytes: int32(valueBytes(l.ResultBytes, &l)), CheckpointBytes: int32(valueBytes(l.CheckpointBytes, &l)),
	}}
	resp.Node = f.node
	resp.Now = timestamppb.New(f.wall.Now().Add(f.clock.Ahead()))
	resp.TestClock = f.clock.Clock != nil
	for _, known := range feature.All {
		if known.Level <= level {
			resp.Features = append(resp.Features, known.Name)
		} else {
			resp.PendingFeatures = append(resp.PendingFeatures, known.Name)
		}
	}
	if req.Identify {
		resp.Uptime = durationpb.New(time.Since(f.startedAt))
	}
	if f.dev {
		resp.Development = new(true)
	}
	// At a lower level, some nodes would answer with an ID and others without.
	if f.storeID != nil && level >= feature.Fifth {
		id, err := f.storeID(ctx, req.Identify)
		if err != nil {
			return nil, err
		}
		if id != "" {
			resp.StoreId = &id
		}
	}
	return resp, nil
}
