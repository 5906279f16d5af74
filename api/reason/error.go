package reason

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/redact"
)

// Error is an error with a gRPC code, a reason and metadata. It never changes,
// so goroutines can share it.
type Error struct {
	code    codes.Code
	reason  string
	message string
	meta    map[string]string
}

// New creates an error. meta can be nil, and must not be changed afterwards.
// The text is formatted like that of fmt.Sprintf. It should say what is wrong,
// with which value and, if possible, what to do.
func New(code codes.Code, r string, meta map[string]string, format string, args ...any) error {
	return &Error{code: code, reason: r, message: redact.String(sprintf(format, args...)), meta: redact.Values(meta)}
}

// sprintf spares the copy of a text that has nothing to format.
func sprintf(format string, args ...any) string {
	if len(args) == 0 && strings.IndexByte(format, '%') < 0 {
		return format
	}
	text := fmt.Sprintf(format, args...)
	if len(text) > maxMessage {
		return strings.ToValidUTF8(text[:maxMessage], "") + "…"
	}
	return text
}

// maxMessage limits the bytes of a message, which may quote a request of any size.
const maxMessage = 16 << 10

// Error returns "message (REASON)".
func (e *Error) Error() string { return e.message + " (" + e.reason + ")" }

// Code returns the gRPC code.
func (e *Error) Code() codes.Code { return e.code }

// Reason returns the machine-readable reason.
func (e *Error) Reason() string { return e.reason }

// Message returns the message without the reason.
func (e *Error) Message() string { return e.message }

// Meta returns the metadata, which must not be changed.
func (e *Error) Meta() map[string]string { return e.meta }

// Is reports whether target is an Error with the same reason, for errors.Is.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.reason == e.reason
}

// GRPCStatus returns the status that is sent over the network. gRPC calls it.
func (e *Error) GRPCStatus() *status.Status {
	s := status.New(e.code, e.message)
	d, err := s.WithDetails(&errdetails.ErrorInfo{Reason: e.reason, Domain: Domain, Metadata: e.meta})
	if err != nil { // only for code OK, which is no error
		return s
	}
	return d
}

// From converts any error to an *Error: an *Error, even if it is wrapped, a
// gRPC status, or the end of a context. All other errors become Internal
// errors. From returns nil for nil.
func From(err error) *Error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	// A context's end before a status: gRPC's own errors are statuses already.
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return &Error{code: codes.DeadlineExceeded, reason: DeadlineExceeded, message: err.Error()}
	case errors.Is(err, context.Canceled):
		return &Error{code: codes.Canceled, reason: RequestCancelled, message: err.Error()}
	}
	s, ok := status.FromError(err)
	if !ok {
		return &Error{code: codes.Internal, reason: Internal, message: redact.String(err.Error())}
	}
	if info := infoOf(s); info != nil {
		return &Error{code: s.Code(), reason: info.GetReason(), message: s.Message(), meta: info.GetMetadata()}
	}
	return &Error{code: s.Code(), reason: ofCode(s.Code()), message: s.Message()}
}

// Uncertain turns a refusal into OUTCOME_UNKNOWN, for a request of which an
// earlier try may have taken effect. The message keeps the refusal.
func Uncertain(refusal error) error {
	e := From(refusal)
	return New(codes.Unavailable, OutcomeUnknown, e.meta, "%v; an earlier try may have taken effect", e)
}

// ofCode is the reason of a status that carries none: gRPC made it itself.
func ofCode(c codes.Code) string {
	switch c {
	case codes.DeadlineExceeded:
		return DeadlineExceeded
	case codes.Canceled:
		return RequestCancelled
	case codes.Unimplemented:
		return UnknownMethod
	case codes.Unavailable:
		return NotReady
	case codes.InvalidArgument:
		return InvalidRequest
	case codes.ResourceExhausted: // gRPC makes it for a message over a limit
		return RequestTooLarge
	}
	return Internal
}

// Of returns the reason of an error. It returns "" for nil, and for errors that
// were created neither by this package nor by a Switchyard server.
func Of(err error) string {
	if err == nil {
		return ""
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.reason
	}
	s, ok := status.FromError(err)
	if !ok {
		return ""
	}
	return infoOf(s).GetReason() // "" for nil
}

// infoOf returns what a server of Switchyard said about a status, nil when none did.
func infoOf(s *status.Status) *errdetails.ErrorInfo {
	for _, d := range s.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok && info.GetDomain() == Domain {
			return info
		}
	}
	return nil
}

// LapsedKey is in the metadata of an UNAUTHENTICATED error if the credential
// was good once, so that a renewed one may be accepted. Its value is
// LapsedToken if the call came with a token that had already expired.
const (
	LapsedKey   = "lapsed"
	LapsedToken = "token"
)

// RetryAfterKey is the key of the metadata that RetryAfter reads. Its value is a
// duration such as "250ms".
const RetryAfterKey = "retry_after"

// RetryAfter returns how long to wait before a refused request is sent again,
// or 0 if the error does not say.
func RetryAfter(err error) time.Duration {
	e := From(err)
	if e == nil || e.meta[RetryAfterKey] == "" {
		return 0
	}
	d, _ := time.ParseDuration(e.meta[RetryAfterKey]) // 0 if it is malformed
	return d
}

// Item converts an error to the error of an item of a batch. It returns nil for
// nil.
func Item(err error) *v1.ItemError {
	e := From(err)
	if e == nil {
		return nil
	}
	item := &v1.ItemError{Code: int32(e.code), Reason: e.reason, Message: e.message}
	if d := RetryAfter(e); d > 0 {
		item.RetryAfter = durationpb.New(d)
	}
	return item
}

// FromItem returns the error of an item, or nil.
func FromItem(item *v1.ItemError) error {
	if item == nil {
		return nil
	}
	e := &Error{code: codes.Code(item.GetCode()), reason: item.GetReason(), message: item.GetMessage()}
	if d := item.GetRetryAfter(); d != nil {
		e.meta = map[string]string{RetryAfterKey: d.AsDuration().String()}
	}
	return e
}
