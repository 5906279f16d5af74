package valuecodec

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
)

// The encoded forms of log lines and errors. Both are shortened before they are encoded, since nobody could decode a part of an envelope.

// leastRoom is the length below which a text is not worth keeping.
const leastRoom = 32

var errNoRoom = errors.New("the codecs make it too large")

// encodeWithin encodes what content returns for the most room, up to room, at which the stored form has at most limit bytes.
func (c Chain) encodeWithin(ctx context.Context, info api.ValueInfo, room, limit int, content func(room int) any) ([]byte, error) {
	for ; room >= leastRoom; room = room * 2 / 3 {
		data, err := json.Marshal(content(room))
		if err != nil {
			return nil, err
		}
		stored, err := c.Encode(ctx, Value{data, v1.PayloadFormat_PAYLOAD_FORMAT_JSON}, info)
		if err != nil || len(stored.Data) <= limit {
			return stored.Data, err
		}
	}
	return nil, errNoRoom
}

// decodeJSON decodes an envelope whose content is JSON.
func (c Chain) decodeJSON(ctx context.Context, stored []byte, role api.ValueRole, into any) error {
	v, err := c.Decode(ctx, Value{stored, v1.PayloadFormat_PAYLOAD_FORMAT_JSON}, role)
	if err == nil && json.Unmarshal(v.Data, into) != nil {
		return fmt.Errorf("%w: it does not have the form of its role, %s", ErrInvalid, role)
	}
	return err
}

// withheld takes the place of a text that cannot be encoded, which must not be stored as it is.
func withheld(err error) string {
	return fmt.Sprintf("(withheld, because it cannot be encoded: %v)", err)
}

// EncodeLine returns the stored form of a line of a log.
func (c Chain) EncodeLine(ctx context.Context, text string, info api.ValueInfo) string {
	stored, err := c.encodeWithin(ctx, info, api.MaxLogLineBytes, api.MaxLogLineBytes, func(room int) any { return api.CutError(text, room) })
	switch {
	case err != nil:
		return withheld(err)
	case !envelope.Is(stored): // All codecs have declined.
		return text
	}
	return string(stored)
}

// DecodeLine reverses EncodeLine. A line that cannot be decoded becomes its label.
func (c Chain) DecodeLine(ctx context.Context, stored string) (text string, err error) {
	if !envelope.Is([]byte(stored)) {
		return stored, nil
	}
	if err := c.decodeJSON(ctx, []byte(stored), api.RoleLog, &text); err != nil {
		return envelope.Text([]byte(stored)), Failure("decode", "the line", err)
	}
	return text, nil
}

// errorContent is what the envelope of an error holds.
type errorContent struct {
	Message string        `json:"message"`
	Stack   string        `json:"stack"`
	Details *errorDetails `json:"details,omitempty"`
}

// errorDetails is a value as the HTTP API has it.
type errorDetails struct {
	JSON    json.RawMessage `json:"json,omitempty"`
	Text    *string         `json:"text,omitempty"`
	Payload []byte          `json:"payload,omitempty"`
}

func detailsOf(v *v1.Value, room int) *errorDetails {
	data := v.GetPayload()
	switch format := v.GetPayloadFormat(); {
	case len(data) == 0 || len(data) > room:
		return nil
	case format == v1.PayloadFormat_PAYLOAD_FORMAT_JSON:
		return &errorDetails{JSON: data}
	case format == v1.PayloadFormat_PAYLOAD_FORMAT_TEXT:
		return &errorDetails{Text: new(string(data))}
	}
	return &errorDetails{Payload: data}
}

func (d *errorDetails) proto() *v1.Value {
	switch {
	case d == nil:
		return nil
	case d.JSON != nil:
		return Value{d.JSON, v1.PayloadFormat_PAYLOAD_FORMAT_JSON}.Proto()
	case d.Text != nil:
		return Value{[]byte(*d.Text), v1.PayloadFormat_PAYLOAD_FORMAT_TEXT}.Proto()
	}
	return Value{Data: d.Payload}.Proto()
}

// EncodeError returns an error with only its type readable. All else is in its details, which have at most limit bytes.
func (c Chain) EncodeError(ctx context.Context, e *v1.TaskError, info api.ValueInfo, limit int) *v1.TaskError {
	stored, err := c.encodeWithin(ctx, info, api.MaxErrorStackBytes, limit, func(room int) any {
		return errorContent{api.CutError(e.GetMessage(), room/2), api.CutError(e.GetStack(), room), detailsOf(e.GetDetails(), room)}
	})
	switch {
	case err != nil:
		return &v1.TaskError{Type: e.GetType(), Message: withheld(err)}
	case !envelope.Is(stored): // All codecs have declined.
		return e
	}
	return &v1.TaskError{Type: e.GetType(), Message: envelope.Placeholder, Details: Value{stored, v1.PayloadFormat_PAYLOAD_FORMAT_JSON}.Proto()}
}

// DecodeError reverses EncodeError in place, and leaves any other error as it is. It puts the message into the copies of the error's
// text too. The server and workers may have added to these, and to the message.
func (c Chain) DecodeError(ctx context.Context, e *v1.TaskError, copies ...*string) error {
	stored := e.GetDetails().GetPayload()
	if len(c) == 0 || !envelope.Is(stored) {
		return nil
	}
	var content errorContent
	if err := c.decodeJSON(ctx, stored, api.RoleError, &content); err != nil {
		return err
	}
	for _, text := range append(copies, &e.Message) {
		*text = strings.Replace(*text, envelope.Placeholder, content.Message, 1)
	}
	e.Stack = content.Stack
	e.Details = content.Details.proto()
	return nil
}
