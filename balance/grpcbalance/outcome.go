package grpcbalance

import (
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/retry"
)

// outcomeOf says what the end of a request tells about the endpoint. Errors that
// the request itself is to blame for, such as InvalidArgument, show a server that
// works.
func outcomeOf(ctx context.Context, info balancer.DoneInfo) balance.Outcome {
	if info.Err == nil {
		if !info.BytesSent {
			// Picked, but the connection was gone before the request began.
			return balance.Ignored
		}
		return balance.Success
	}
	if retry.ParseSignal(info.Trailer[retry.SignalKey]) == retry.Nack {
		return balance.Refused
	}
	if callersFault(info) || answeredUntilDeadline(ctx, info) {
		return balance.Ignored
	}
	switch status.Code(info.Err) {
	case codes.Canceled:
		return balance.Ignored
	case codes.ResourceExhausted:
		return balance.Refused
	case codes.Unavailable, codes.Unknown, codes.DeadlineExceeded, codes.Internal, codes.DataLoss:
		return balance.Failure
	default:
		return balance.Success
	}
}

// answeredUntilDeadline reports whether the call's deadline ended an answer that had begun, which is
// how many streams are meant to end. The timeouts of grpcretry's streams come before the deadline.
func answeredUntilDeadline(ctx context.Context, info balancer.DoneInfo) bool {
	// A trailer has a content type only if the server has sent nothing else.
	if status.Code(info.Err) != codes.DeadlineExceeded || !info.BytesReceived || len(info.Trailer["content-type"]) > 0 {
		return false
	}
	deadline, ok := ctx.Deadline()
	return ok && time.Until(deadline) <= 0
}

// callersFault reports whether gRPC failed the call because of the caller's messages, metadata or
// credentials. It uses the same codes for failing servers, so often only the text tells them apart.
func callersFault(info balancer.DoneInfo) bool {
	s := status.Convert(info.Err)
	says := func(prefixes ...string) bool {
		return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(s.Message(), p) })
	}
	switch s.Code() {
	case codes.Internal:
		// A server that cannot marshal its reply uses the same words, but sends a trailer.
		return !info.BytesSent || len(info.Trailer) == 0 && says(
			"grpc: error while marshaling", "grpc: error while compressing", "SendMsg called after CloseSend",
			"grpc: failed to unmarshal the received message: failed to unmarshal, message is")
	case codes.ResourceExhausted:
		return says("trying to send message larger", "grpc: message too large", "grpc: received message ", "grpc: message after decompression")
	default:
		return false
	}
}
