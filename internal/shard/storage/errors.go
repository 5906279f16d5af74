package storage

import (
	"context"
	"errors"
	"strings"

	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// maxCauses limits how many causes of an error are transmitted.
const maxCauses = 8

// maxText limits the texts of an error in a message, in bytes.
const maxText = 16 << 10

// cut makes a text fit for a message. Protobuf refuses invalid UTF-8, which cutting can also produce.
func cut(s string) string {
	if len(s) > maxText {
		s = s[:maxText] + "…"
	}
	return strings.ToValidUTF8(s, "?")
}

// KindedError is an error whose kind reaches the caller; see RemoteError.Kind.
type KindedError interface {
	error
	StoreErrorKind() string
}

// EncodeError converts an error for transmission. A *shard.Error keeps all its fields, an error
// with a gRPC status keeps that, and of any other error the text is kept.
func EncodeError(err error) *v1.StorageError { return encodeError(err, maxCauses) }

func encodeError(err error, depth int) *v1.StorageError {
	if err == nil {
		return nil
	}
	// A type assertion and not errors.As: if the error is wrapped, the text of the wrapping must
	// not be lost.
	if e, ok := err.(*shard.Error); ok {
		out := &v1.StorageError{
			Code: int32(e.Code), Bucket: uint32(e.Bucket), ReplicaSet: e.ReplicaSet, Destination: e.Destination,
			Master: e.Master, Reason: cut(e.Reason),
		}
		if e.Err != nil && depth > 0 {
			out.Cause = encodeError(e.Err, depth-1)
		}
		return out
	}
	out := &v1.StorageError{Text: cut(err.Error())}
	if e, ok := errors.AsType[KindedError](err); ok {
		out.Kind = cut(e.StoreErrorKind())
	}
	if e, ok := errors.AsType[*shard.Error](err); ok && depth > 0 {
		out.Cause = encodeError(e, depth-1)
		return out
	}
	var st *status.Status
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		st = status.New(codes.DeadlineExceeded, out.Text)
	case errors.Is(err, context.Canceled):
		st = status.New(codes.Canceled, out.Text)
	default:
		var has bool
		if st, has = status.FromError(err); !has {
			return out
		}
	}
	// A function can return a status of any size. It cannot be cut like a text, so a large one is left out.
	if b, merr := proto.Marshal(st.Proto()); merr == nil && len(b) <= 2*maxText {
		out.Status = b
	}
	return out
}

// DecodeError is the reverse of EncodeError. The result of an error that is not the
// store's is a [*RemoteError].
func DecodeError(e *v1.StorageError) error { return decodeError(e, maxCauses) }

func decodeError(e *v1.StorageError, depth int) error {
	if e == nil {
		return nil
	}
	var cause error
	// The chain comes from the network, so its depth must be bounded here.
	if depth > 0 {
		cause = decodeError(e.GetCause(), depth-1)
	}
	if e.GetCode() != 0 {
		return &shard.Error{
			Code: shard.Code(e.GetCode()), Bucket: shard.BucketID(e.GetBucket()), ReplicaSet: e.GetReplicaSet(),
			Destination: e.GetDestination(), Master: e.GetMaster(), Reason: e.GetReason(), Err: cause,
		}
	}
	r := &RemoteError{Kind: e.GetKind(), text: e.GetText(), cause: cause}
	if len(e.GetStatus()) > 0 {
		var s spb.Status
		// A status of OK would turn the error into a success when it is passed on.
		if err := proto.Unmarshal(e.GetStatus(), &s); err == nil && codes.Code(s.GetCode()) != codes.OK {
			r.status = status.FromProto(&s)
		}
	}
	return r
}

// RemoteError is the error of a function on another node, if it is not one of the store's. It has
// the same text as there. errors.Is recognises the end of a context in it, and package reason finds
// its reason.
type RemoteError struct {
	// Kind is the result of the original error's StoreErrorKind method, or empty.
	Kind string

	text   string
	cause  error
	status *status.Status
}

// Error returns the text.
func (e *RemoteError) Error() string { return e.text }

// Unwrap returns the error of the store that was wrapped, or nil.
func (e *RemoteError) Unwrap() error { return e.cause }

// Is reports whether target is the end of a context that the error stands for.
func (e *RemoteError) Is(target error) bool {
	switch e.status.Code() {
	case codes.DeadlineExceeded:
		return target == context.DeadlineExceeded
	case codes.Canceled:
		return target == context.Canceled
	}
	return false
}

// GRPCStatus returns the status of the error, or Unknown if it had none.
func (e *RemoteError) GRPCStatus() *status.Status {
	if e.status != nil {
		return e.status
	}
	return status.New(codes.Unknown, e.text)
}
