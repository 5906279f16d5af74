package keda

import (
	"context"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/externalscaler"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/input"
)

// The keys of a trigger's metadata. KEDA sends its own keys too, so others are ignored.
const (
	keyQueue      = "queue"
	keyNamespace  = "namespace"
	keyDrainTime  = "drainTime"
	keyPerReplica = "workersPerReplica"
	// KEDA cannot send an authorization header to an external scaler. But it replaces the value of a key that ends in
	// FromEnv by that variable of the scaled container.
	keyAPIKey = "apiKeyFromEnv"
)

const (
	metricName = "switchyard-workers"
	// lookEvery is how often a stream looks at its queue.
	lookEvery = 2 * time.Second
)

// Frontend is what a Scaler asks.
type Frontend interface {
	ExplainQueue(context.Context, *v1.ExplainQueueRequest) (*v1.ExplainQueueResponse, error)
	// Draining is closed when calls that wait should end.
	Draining() <-chan struct{}
}

// Scaler implements KEDA's service. It is safe for concurrent use.
type Scaler struct {
	externalscaler.UnimplementedExternalScalerServer
	Frontend Frontend
}

func (s Scaler) IsActive(ctx context.Context, ref *externalscaler.ScaledObjectRef) (*externalscaler.IsActiveResponse, error) {
	wanted, err := s.wanted(ctx, ref)
	if err != nil {
		return nil, err
	}
	return &externalscaler.IsActiveResponse{Result: wanted > 0}, nil
}

// StreamIsActive implements externalscaler.ExternalScalerServer. After each stream that ends with an error, KEDA waits longer
// until it calls again, up to a minute. So only an error that somebody has to act on ends one, as when the caller's key is revoked.
func (s Scaler) StreamIsActive(ref *externalscaler.ScaledObjectRef, stream grpc.ServerStreamingServer[externalscaler.IsActiveResponse]) error {
	ticker := time.NewTicker(lookEvery)
	defer ticker.Stop()
	var sent *externalscaler.IsActiveResponse
	for {
		resp, err := s.IsActive(stream.Context(), ref)
		if err == nil && (sent == nil || resp.GetResult() != sent.GetResult()) {
			sent, err = resp, stream.Send(resp)
		}
		if err != nil && !passes(err) {
			return err
		}
		select {
		case <-ticker.C:
		case <-stream.Context().Done():
			return reason.From(stream.Context().Err())
		case <-s.Frontend.Draining():
			return nil
		}
	}
}

// passes reports whether an error may go away by itself. A queue is created by its first task.
func passes(err error) bool {
	r := reason.Of(err)
	return reason.Code(r) == codes.Unavailable || reason.Retryable(r) || r == reason.QueueNotFound
}

// GetMetricSpec implements externalscaler.ExternalScalerServer. It depends only on the trigger: KEDA calls it before every
// reading, and applies its fallback only to a metric whose spec it has got.
func (Scaler) GetMetricSpec(_ context.Context, ref *externalscaler.ScaledObjectRef) (*externalscaler.GetMetricSpecResponse, error) {
	if _, err := requestOf(ref); err != nil {
		return nil, err
	}
	target := int64(1)
	if text, ok := ref.GetScalerMetadata()[keyPerReplica]; ok {
		var err error
		if target, err = strconv.ParseInt(text, 10, 32); err != nil || target < 1 {
			return nil, invalid(keyPerReplica, "a positive integer")
		}
	}
	spec := &externalscaler.MetricSpec{MetricName: metricName, TargetSize: target, TargetSizeFloat: float64(target)}
	return &externalscaler.GetMetricSpecResponse{MetricSpecs: []*externalscaler.MetricSpec{spec}}, nil
}

func (s Scaler) GetMetrics(ctx context.Context, req *externalscaler.GetMetricsRequest) (*externalscaler.GetMetricsResponse, error) {
	wanted, err := s.wanted(ctx, req.GetScaledObjectRef())
	if err != nil {
		return nil, err
	}
	value := &externalscaler.MetricValue{MetricName: metricName, MetricValue: int64(wanted), MetricValueFloat: float64(wanted)}
	return &externalscaler.GetMetricsResponse{MetricValues: []*externalscaler.MetricValue{value}}, nil
}

// requestOf returns the question that a trigger asks.
func requestOf(ref *externalscaler.ScaledObjectRef) (*v1.ExplainQueueRequest, error) {
	meta := ref.GetScalerMetadata()
	req := &v1.ExplainQueueRequest{Namespace: meta[keyNamespace], Queue: meta[keyQueue]}
	if req.Queue == "" {
		return nil, reason.New(codes.InvalidArgument, reason.InvalidQueueName, map[string]string{"field": keyQueue}, "the trigger's metadata needs the key %s", keyQueue)
	}
	if text, ok := meta[keyDrainTime]; ok {
		d, err := input.Duration(text)
		if err != nil {
			return nil, invalid(keyDrainTime, "a duration such as 90s or 10m")
		}
		req.DrainTime = durationpb.New(d)
	}
	return req, nil
}

// wanted returns the number of workers for the queue that a trigger names.
func (s Scaler) wanted(ctx context.Context, ref *externalscaler.ScaledObjectRef) (int32, error) {
	req, err := requestOf(ref)
	if err != nil {
		return 0, err
	}
	// A secret that was made from a file often ends with a line feed.
	if key := strings.TrimSpace(ref.GetScalerMetadata()[keyAPIKey]); key != "" {
		ctx = metadata.NewIncomingContext(ctx, metadata.Pairs("authorization", "Bearer "+key))
	}
	resp, err := s.Frontend.ExplainQueue(ctx, req)
	return resp.GetExplanation().GetWorkers().GetWanted(), err
}

// invalid does not repeat the value, which may be a misplaced secret.
func invalid(key, want string) error {
	return reason.New(codes.InvalidArgument, reason.InvalidRequest, map[string]string{"field": key}, "%s in the trigger's metadata must be %s", key, want)
}
