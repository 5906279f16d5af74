package switchyard

import (
	"bytes"
	"encoding/json"
	"fmt"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
)

// Format says what the bytes of a payload or a Value are.
type Format uint8

// The formats. Their numbers are those of the protocol.
const (
	FormatBytes Format = iota
	// FormatText is UTF-8.
	FormatText
	FormatJSON
)

// String returns "bytes", "text" or "json".
func (f Format) String() string { return valuecodec.FormatName(v1.PayloadFormat(f)) }

// Value is a result, a checkpoint or the details of a Failure. The zero Value
// stands for none.
type Value struct {
	// Data must be valid in the Format.
	Data   []byte
	Format Format
}

// BytesValue returns a value that is not interpreted.
func BytesValue(data []byte) Value {
	if data == nil {
		data = []byte{}
	}
	return Value{Data: data}
}

// TextValue returns a value that people can read. The text must be UTF-8.
func TextValue(text string) Value { return Value{[]byte(text), FormatText} }

// JSONValue encodes v with encoding/json.
func JSONValue(v any) (Value, error) {
	data, err := json.Marshal(v)
	if err != nil {
		return Value{}, err
	}
	return Value{data, FormatJSON}, nil
}

// IsZero reports whether there is no value. An empty value is still a value.
func (v Value) IsZero() bool { return v.Data == nil && v.Format == FormatBytes }

// String returns the data.
func (v Value) String() string { return string(v.Data) }

// Decode decodes JSON, whether it is marked as such or not. No value is read as
// null. A text can be decoded into a *string, and bytes into a *[]byte.
func (v Value) Decode(into any) error {
	if v.IsZero() {
		return json.Unmarshal([]byte("null"), into)
	}
	if text, ok := into.(*string); ok && v.Format == FormatText {
		*text = string(v.Data)
		return nil
	}
	if data, ok := into.(*[]byte); ok && v.Format != FormatJSON {
		*data = v.Data
		return nil
	}
	return json.Unmarshal(v.Data, into)
}

// decodeAs is Decode with an error that says what could not be decoded.
func decodeAs[T any](v Value, what, id string) (out T, err error) {
	if err := v.Decode(&out); err != nil {
		return out, fmt.Errorf("cannot decode the %s of task %s as %T: %w", what, id, out, err)
	}
	return out, nil
}

func (v Value) proto() *v1.Value {
	if v.IsZero() {
		return nil
	}
	return &v1.Value{Payload: v.Data, PayloadFormat: new(v1.PayloadFormat(v.Format))}
}

func valueOf(p *v1.Value) Value {
	if p == nil || len(p.Payload) == 0 && p.PayloadFormat == nil {
		return Value{}
	}
	v := BytesValue(p.Payload)
	v.Format = Format(p.GetPayloadFormat())
	return v
}

func (v Value) clone() Value { return Value{bytes.Clone(v.Data), v.Format} }

func (v Value) valid() bool { return v.forCodecs().Valid() }
