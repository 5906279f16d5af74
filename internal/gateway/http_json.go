package gateway

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"sync"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/wrapperspb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Over HTTP, a payload is in one of three fields: payload (base64), text or json. In the protocol there are two fields:
// the bytes, and their format. The functions here turn one into the other in the JSON itself, because a JSON value that
// went through a protobuf message would lose the digits of large numbers.

// jsonField is a field of a JSON object.
type jsonField struct {
	key   string
	value json.RawMessage
}

var errNoObject = errors.New("not a JSON object")

// membersOf returns the fields of an object in their order.
func membersOf(data []byte) ([]jsonField, error) {
	d := json.NewDecoder(bytes.NewReader(data))
	if t, err := d.Token(); err != nil || t != json.Delim('{') {
		return nil, errNoObject
	}
	var all []jsonField
	for d.More() {
		t, err := d.Token()
		if err != nil {
			return nil, err
		}
		var value json.RawMessage
		if err := d.Decode(&value); err != nil {
			return nil, err
		}
		all = append(all, jsonField{t.(string), value}) // keys are always strings
	}
	if _, err := d.Token(); err != nil || len(bytes.TrimSpace(data[d.InputOffset():])) > 0 {
		return nil, errNoObject
	}
	return all, nil
}

func appendObject(out []byte, all []jsonField) []byte {
	out = append(out, '{')
	for i, m := range all {
		if i > 0 {
			out = append(out, ',')
		}
		key, _ := json.Marshal(m.key) // a string has no error
		out = append(append(append(out, key...), ':'), m.value...)
	}
	return append(out, '}')
}

// fieldOf finds a field by either of its names.
func fieldOf(m protoreflect.MessageDescriptor, key string) protoreflect.FieldDescriptor {
	if f := m.Fields().ByJSONName(key); f != nil {
		return f
	}
	return m.Fields().ByTextName(key)
}

// payloadFormat is the field that only messages with a payload have.
const payloadFormat = "payload_format"

var withPayload sync.Map // the full name of a message → whether it has a payload, or a field whose message does

func hasPayload(m protoreflect.MessageDescriptor) bool {
	if known, ok := withPayload.Load(m.FullName()); ok {
		return known.(bool)
	}
	// Other requests read the map at any moment, so it only ever gets final answers.
	has := reachesPayload(m, map[protoreflect.FullName]bool{})
	withPayload.Store(m.FullName(), has)
	return has
}

// reachesPayload skips the messages in seen, because a message may contain itself.
func reachesPayload(m protoreflect.MessageDescriptor, seen map[protoreflect.FullName]bool) bool {
	if seen[m.FullName()] {
		return false
	}
	seen[m.FullName()] = true
	has := m.Fields().ByName(payloadFormat) != nil
	for i := 0; i < m.Fields().Len() && !has; i++ {
		f := m.Fields().Get(i)
		has = f.Message() != nil && !f.IsMap() && reachesPayload(f.Message(), seen)
	}
	return has
}

// editPayloads applies edit to the fields of every message with a payload in data, which is the JSON of an m. What is
// not the JSON of an m stays as it is.
func editPayloads(m protoreflect.MessageDescriptor, data []byte, edit func([]jsonField) ([]jsonField, error)) ([]byte, error) {
	if !hasPayload(m) {
		return data, nil
	}
	all, err := membersOf(data)
	if err != nil {
		return data, nil // The parser that follows gives the better error.
	}
	for i := range all {
		f := fieldOf(m, all[i].key)
		if f == nil || f.Message() == nil || f.IsMap() || !hasPayload(f.Message()) {
			continue
		}
		if !f.IsList() {
			if all[i].value, err = editPayloads(f.Message(), all[i].value, edit); err != nil {
				return nil, within(all[i].key, err)
			}
			continue
		}
		var items []json.RawMessage
		if json.Unmarshal(all[i].value, &items) != nil {
			continue
		}
		list := []byte{'['}
		for n, item := range items {
			if n > 0 {
				list = append(list, ',')
			}
			edited, err := editPayloads(f.Message(), item, edit)
			if err != nil {
				return nil, within(fmt.Sprintf("%s[%d]", all[i].key, n), err)
			}
			list = append(list, edited...)
		}
		all[i].value = append(list, ']')
	}
	if m.Fields().ByName(payloadFormat) != nil {
		if all, err = edit(all); err != nil {
			return nil, err
		}
	}
	return appendObject(make([]byte, 0, len(data)+64), all), nil
}

// fieldError is an error with the path of the field that it is about.
type fieldError struct {
	path string
	err  error
}

func (e *fieldError) Error() string {
	if e.path == "" {
		return e.err.Error()
	}
	return e.path + ": " + e.err.Error()
}

func (e *fieldError) Unwrap() error { return e.err }

// within puts the path of a message before that of its field.
func within(path string, err error) error {
	var e *fieldError
	switch {
	case !errors.As(err, &e):
		return &fieldError{path, err}
	case e.path == "":
		return &fieldError{path, e.err}
	}
	return &fieldError{path + "." + e.path, e.err}
}

// readPayload turns text or json into payload and its format.
func readPayload(all []jsonField) ([]jsonField, error) {
	// As in other fields, null means unset. Only for json is it a value.
	all = slices.DeleteFunc(all, func(m jsonField) bool { return string(m.value) == "null" && (m.key == "text" || m.key == "payload") })
	used := ""
	for i := range all {
		m := &all[i]
		if m.key != "payload" && m.key != "text" && m.key != "json" {
			continue
		}
		if used == m.key {
			return nil, &fieldError{m.key, errors.New("appears twice")}
		}
		if used != "" {
			return nil, &fieldError{m.key, fmt.Errorf("%s is also set; use only one of payload, text and json", used)}
		}
		used = m.key
		var payload []byte
		format := v1.PayloadFormat_PAYLOAD_FORMAT_JSON
		switch m.key {
		case "payload":
			continue
		case "text":
			// protojson is stricter than encoding/json, which replaces wrong characters.
			var text wrapperspb.StringValue
			if err := protojson.Unmarshal(m.value, &text); err != nil {
				return nil, &fieldError{m.key, plainError(err)}
			}
			payload, format = []byte(text.GetValue()), v1.PayloadFormat_PAYLOAD_FORMAT_TEXT
		case "json":
			if !utf8.Valid(m.value) {
				return nil, &fieldError{m.key, errors.New("is not in UTF-8")}
			}
			var compact bytes.Buffer
			if err := json.Compact(&compact, m.value); err != nil {
				return nil, &fieldError{m.key, err}
			}
			payload = compact.Bytes()
		}
		m.key, m.value = "payload", quoted(base64.StdEncoding.EncodeToString(payload))
		all = append(all, jsonField{"payloadFormat", quoted(format.String())})
	}
	return all, nil
}

// writePayload turns a payload with a format into text or json. JSON that was added as bytes stays in payload too.
func writePayload(all []jsonField) ([]jsonField, error) {
	payload, format, both := -1, -1, false
	for i, m := range all {
		switch m.key {
		case "jsonBytes":
			both = string(m.value) == "true"
		case "payload":
			payload = i
		case "payloadFormat":
			format = i
		}
	}
	if payload < 0 || format < 0 {
		return all, nil
	}
	var data []byte
	if err := json.Unmarshal(all[payload].value, &data); err != nil {
		return nil, err
	}
	switch string(all[format].value) {
	case `"PAYLOAD_FORMAT_TEXT"`:
		text, err := protojson.Marshal(wrapperspb.String(string(data)))
		if err != nil {
			return nil, err
		}
		all[payload] = jsonField{"text", text}
	case `"PAYLOAD_FORMAT_JSON"`:
		if both {
			all = slices.Insert(all, payload, all[payload])
			payload, format = payload+1, format+1
		}
		var compact bytes.Buffer
		if err := json.Compact(&compact, data); err != nil {
			return nil, err
		}
		all[payload] = jsonField{"json", compact.Bytes()}
	}
	return append(all[:format:format], all[format+1:]...), nil
}

// quoted is the JSON of a text without special characters.
func quoted(s string) json.RawMessage { return json.RawMessage(`"` + s + `"`) }

// These searches are the only cost for requests that use the payload field. A name can be spelled with escapes.
func mayHaveText(data []byte) bool {
	return bytes.Contains(data, []byte(`"text"`)) || bytes.Contains(data, []byte(`"json"`)) || bytes.Contains(data, []byte(`\u00`))
}

func mayHaveFormat(data []byte) bool { return bytes.Contains(data, []byte(`"payloadFormat"`)) }

const valueHint = `wrap the value as {"json": VALUE}, {"text": "TEXT"} or {"payload": "BASE64"}`

// findError finds the field that makes data invalid. It returns err without a path if no single field does, as with a
// duplicate name.
func findError(t protoreflect.MessageType, data []byte, err error) error {
	_, isValue := t.Zero().Interface().(*v1.Value)
	all, bad := membersOf(data)
	if bad != nil && isValue {
		return &fieldError{"", errors.New(valueHint)}
	} else if bad != nil {
		return &fieldError{"", plainError(err)}
	}
	// protojson names no path, so each field is parsed alone, and then each item of the list that fails.
	reads := func(key string, value json.RawMessage) error {
		return jsonIn.Unmarshal(appendObject(nil, []jsonField{{key, value}}), t.New().Interface())
	}
	for _, m := range all {
		err := reads(m.key, m.value)
		if err == nil {
			continue
		}
		f := fieldOf(t.Descriptor(), m.key)
		if f == nil && isValue {
			return &fieldError{"", fmt.Errorf("unknown field %.100q; %s", m.key, valueHint)}
		} else if f == nil {
			return &fieldError{"", fmt.Errorf("unknown field %.100q", m.key)}
		}
		path, value := m.key, m.value
		var items []json.RawMessage
		if f.IsList() && json.Unmarshal(m.value, &items) == nil {
			for i, item := range items {
				if bad := reads(m.key, json.RawMessage("["+string(item)+"]")); bad != nil {
					path, value, err = fmt.Sprintf("%s[%d]", m.key, i), item, bad
					break
				}
			}
		}
		if f.Enum() != nil && (!f.IsList() || items != nil) {
			return &fieldError{path, fmt.Errorf("%.100s is not %s", value, expected(f))}
		}
		if f.Kind() == protoreflect.BytesKind && f.Name() == "payload" {
			return &fieldError{path, errors.New(`must be a string in base64; send plain text as "text", and JSON as "json"`)}
		}
		if f.Kind() == protoreflect.BytesKind && !f.IsList() {
			return &fieldError{path, errors.New("must be a string in base64")}
		}
		if parts := t.Descriptor().Fields().ByName(f.Name() + "_parts"); parts != nil && value[0] == '{' {
			return &fieldError{path, fmt.Errorf("must be a string; send an object with type, message, stack and details as %q", parts.JSONName())}
		}
		if f.Message() == nil || f.IsMap() || f.Message().ParentFile().Package() != t.Descriptor().ParentFile().Package() {
			return &fieldError{path, plainError(err)}
		}
		// The fault is inside a message of the API, whose fields can be named too.
		inner := t.New().NewField(f)
		if f.IsList() {
			inner = inner.List().NewElement()
		}
		return within(path, findError(inner.Message().Type(), value, err))
	}
	return &fieldError{"", plainError(err)}
}

// position matches the prefix of protojson's errors, whose line and column refer to a fragment of the document.
// In some builds, protojson writes a no-break space.
var position = regexp.MustCompile(`^(proto:[\s\x{a0}]*)?(syntax error\s*)?(\(line \d+:\d+\):\s*)?`)

func plainError(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("unexpected end of the document")
	}
	// protojson quotes the whole of an invalid value.
	return errors.New(position.ReplaceAllString(fmt.Sprintf("%.300s", err), ""))
}
