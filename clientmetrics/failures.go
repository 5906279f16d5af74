package clientmetrics

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"regexp"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/retry"
)

// net/http does not export these errors.
var (
	streamReset    = regexp.MustCompile(`stream error: stream ID \d`)
	connectionLost = regexp.MustCompile(`http2: (client conn|.*GOAWAY)|connection error: [A-Z]|server closed idle connection|transport connection broken`)
)

// neverConnected matches gRPC's errors for a call that waited for a connection until its deadline.
var neverConnected = regexp.MustCompile(`latest balancer error: |while waiting for connections to become ready`)

// failureType returns the label "type" of an error. The set of values is fixed,
// so that a server cannot create any number of time series.
func failureType(err error) string {
	if err == nil {
		return "classified"
	}
	var response interface{ StatusCode() int }
	if errors.As(err, &response) && response.StatusCode() >= 100 && response.StatusCode() < 600 {
		return "http_" + strconv.Itoa(response.StatusCode())
	}
	if s, ok := status.FromError(err); ok && s.Code() <= codes.Unauthenticated {
		if s.Code() == codes.DeadlineExceeded && neverConnected.MatchString(s.Message()) {
			return "connect"
		}
		return "grpc_" + s.Code().String()
	}
	op, isOp := errors.AsType[*net.OpError](err)
	network, isNetwork := errors.AsType[net.Error](err)
	switch {
	case errors.Is(err, retry.ErrDropped):
		return "dropped"
	case errors.Is(err, balance.ErrNoEndpoints):
		return "no_endpoints"
	case wraps[*net.DNSError](err):
		return "dns"
	case isOp && op.Op == "dial":
		return "connect"
	case wraps[*tls.CertificateVerificationError](err), wraps[tls.RecordHeaderError](err), isOp && op.Op == "remote error":
		return "tls"
	case isNetwork && network.Timeout():
		return "timeout"
	case errors.Is(err, context.Canceled):
		return "cancelled"
	case streamReset.MatchString(err.Error()):
		return "reset"
	case isOp, errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), connectionLost.MatchString(err.Error()):
		return "connection"
	}
	return "other"
}

func wraps[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}
