package transport

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/encoding"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// servicesWithReasons give each of their errors a reason, in every release, or have none of their own.
var servicesWithReasons = []*grpc.ServiceDesc{
	&v1.TaskService_ServiceDesc, &v1.QueueService_ServiceDesc, &v1.CallService_ServiceDesc, &v1.ScheduleService_ServiceDesc,
	&v1.StepService_ServiceDesc, &v1.NamespaceService_ServiceDesc, &v1.ServerService_ServiceDesc, &healthpb.Health_ServiceDesc,
}

// UnmarkedAsUnavailable reports what a proxy answers in the server's place as what it is: a server that was not reached.
// gRPC turns a 404 into Unimplemented, a 500 or 408 into Unknown, and a stream that was reset into Internal or Canceled.
// A proxy's 401 and 403 stay, since they are about the caller.
func UnmarkedAsUnavailable(codec encoding.CodecV2) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		err := invoke(ctx, method, req, reply, conn, opts...)
		switch status.Code(err) {
		case codes.Unimplemented, codes.Unknown, codes.Internal, codes.Canceled:
		default:
			return err
		}
		givesReasons := slices.ContainsFunc(servicesWithReasons, func(s *grpc.ServiceDesc) bool { return strings.HasPrefix(method, "/"+s.ServiceName+"/") })
		if !givesReasons || reason.Of(err) != "" || ctx.Err() != nil || conn.GetState() == connectivity.Shutdown {
			return err
		}
		// gRPC has the same code for a request that it cannot encode.
		data, malformed := codec.Marshal(req)
		if malformed != nil {
			return err
		}
		data.Free()
		s := status.Convert(err)
		return status.Errorf(codes.Unavailable, "no answer from Switchyard, probably from a proxy instead: %v: %.300s", s.Code(), s.Message())
	}
}
