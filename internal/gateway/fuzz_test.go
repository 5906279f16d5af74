package gateway

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/test/hostile"
)

// noBackend refuses every call that has passed the decoders and the frontend's checks.
type noBackend struct {
	v1.UnimplementedTaskServiceServer
	v1.UnimplementedQueueServiceServer
	v1.UnimplementedCallServiceServer
	v1.UnimplementedStepServiceServer
	v1.UnimplementedScheduleServiceServer
}

// apiMethods returns the methods of the frontend under their full names.
func apiMethods() (all []grpc.MethodDesc) {
	for _, service := range []grpc.ServiceDesc{v1.TaskService_ServiceDesc, v1.QueueService_ServiceDesc, v1.CallService_ServiceDesc, v1.StepService_ServiceDesc, v1.NamespaceService_ServiceDesc, v1.ScheduleService_ServiceDesc} {
		for _, m := range service.Methods {
			all = append(all, grpc.MethodDesc{MethodName: "/" + service.ServiceName + "/" + m.MethodName, Handler: m.Handler})
		}
	}
	return all
}

// grpcSeeds are streams that do not have exactly one complete, uncompressed message.
var grpcSeeds = []string{"", "\x00\x00\x00", "\x00\xff\xff\xff\xff", "\x00\x00\x00\x00\x09\x12", "\x01\x00\x00\x00\x00", strings.Repeat("\x00", 10)}

func FuzzPortProtobuf(f *testing.F) {
	front, err := frontend.New(frontend.Options{Backend: noBackend{}})
	require.NoError(f, err)
	methods := apiMethods()
	var costs []*cost
	for i, m := range methods {
		costs = append(costs, costOf(m.MethodName, front.Limits()))
		f.Add(byte(i), hostile.EmptyTasks(2))
	}
	f.Fuzz(func(t *testing.T, method byte, data []byte) {
		i := int(method) % len(methods)
		_, err := methods[i].Handler(front, t.Context(), func(m any) error {
			in := received{message: m, cost: costs[i]}
			in.decode(data)
			return in.err
		}, nil)
		require.NotEqual(t, reason.Internal, reason.Of(err), err)
	})
}

// cannedStream is the part of a gRPC stream from which a request is read.
type cannedStream struct {
	grpc.ServerTransportStream
	io.Reader
}

func (c cannedStream) ReadMessageHeader(p []byte) error { _, err := io.ReadFull(c, p); return err }

type cannedCall struct {
	grpc.ServerStream
	ctx context.Context
}

func (c cannedCall) Context() context.Context { return c.ctx }

func FuzzPortGRPCFraming(f *testing.F) {
	for _, seed := range grpcSeeds {
		f.Add(seed)
	}
	c := costOf(v1.TaskService_AddTasks_FullMethodName, api.DefaultLimits())
	c.limits.RequestBytes = 1 << 10
	f.Fuzz(func(t *testing.T, body string) {
		ctx := grpc.NewContextWithServerTransportStream(t.Context(), cannedStream{Reader: strings.NewReader(body)})
		err := receive(cannedCall{ctx: ctx}, &received{message: &v1.AddTasksRequest{}, cost: c})
		if err != nil || slices.Contains(grpcSeeds, body) {
			require.Contains(t, []string{reason.InvalidRequest, reason.RequestTooLarge}, reason.Of(err))
		}
	})
}

func (noBackend) KeptParents(context.Context, *v1.Task) ([]*v1.TaskRef, error) { return nil, nil }
