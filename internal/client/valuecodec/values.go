package valuecodec

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

// ErrUnavailable marks the errors that another try may not repeat.
var ErrUnavailable = errors.New("the value is unavailable")

// ErrMissing marks the errors of a store that works, and does not have a value.
var ErrMissing = errors.New("the store no longer has it")

// IsZero reports whether there is no value. An empty value is still a value.
func (v Value) IsZero() bool {
	return v.Data == nil && v.Format == v1.PayloadFormat_PAYLOAD_FORMAT_UNSPECIFIED
}

// Valid reports whether the data is valid in its format.
func (v Value) Valid() bool {
	switch v.Format {
	case v1.PayloadFormat_PAYLOAD_FORMAT_UNSPECIFIED:
		return true
	case v1.PayloadFormat_PAYLOAD_FORMAT_TEXT:
		return utf8.Valid(v.Data)
	}
	return v.Format == v1.PayloadFormat_PAYLOAD_FORMAT_JSON && utf8.Valid(v.Data) && json.Valid(v.Data)
}

// FormatName returns "bytes", "text" or "json".
func FormatName(f v1.PayloadFormat) string {
	switch f {
	case v1.PayloadFormat_PAYLOAD_FORMAT_TEXT:
		return "text"
	case v1.PayloadFormat_PAYLOAD_FORMAT_JSON:
		return "json"
	}
	return "bytes"
}

// Failure gives an error of the codecs its type.
func Failure(verb, what string, err error) error {
	if errors.Is(err, ErrDestroyed) {
		return taskerr.NotRetryable(taskerr.Typed(api.ErrorKeyDestroyed, fmt.Errorf("cannot %s %s: %w", verb, what, err)))
	}
	if errors.Is(err, ErrInvalid) {
		return taskerr.NotRetryable(taskerr.Typed(api.ErrorInvalidEnvelope, fmt.Errorf("cannot %s %s: %w", verb, what, err)))
	}
	return taskerr.Typed(api.ErrorValueUnavailable, fmt.Errorf("cannot %s %s: %w: %w", verb, what, ErrUnavailable, err))
}

// Read is Decode for a value that may be absent. Its error is a Failure that names the value as what.
func (c Chain) Read(ctx context.Context, what string, stored Value, role api.ValueRole) (Value, error) {
	if c == nil || stored.IsZero() {
		return stored, nil
	}
	v, err := c.Decode(ctx, stored, role)
	if err != nil {
		return Value{}, Failure("decode", what, err)
	}
	return v, nil
}

// EncodeFunc is Chain.Encode, or something that repeats it.
type EncodeFunc func(context.Context, Value, api.ValueInfo) (Value, error)

// Write is the reverse of Read. It also checks the value's format, which the server cannot do inside an envelope.
func (c Chain) Write(ctx context.Context, what string, v Value, info api.ValueInfo, encode EncodeFunc) (Value, error) {
	if c == nil || v.IsZero() {
		return v, nil
	}
	if !v.Valid() {
		invalid := fmt.Errorf("%s is not valid in the format %s", what, FormatName(v.Format))
		return Value{}, taskerr.NotRetryable(taskerr.Typed(api.ErrorInvalidResult, invalid))
	}
	stored, err := encode(ctx, v, info)
	if err != nil {
		return Value{}, Failure("encode", what, err)
	}
	return stored, nil
}
