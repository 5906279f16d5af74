package gateway

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/base/input"
)

// Values as people type them, such as "5m" and "dead", are rewritten as protobuf's JSON has them. A body gets here only
// after the strict decoder has refused it, so clean requests pay nothing.

// respell returns a field's value in a form that protojson and the gateway's parser of URLs both read. typed is false for
// fields that have only one form.
func respell(f protoreflect.FieldDescriptor, text string) (clean string, typed bool, err error) {
	var value any
	switch kind := f.Kind(); {
	case kind == protoreflect.BoolKind:
		value, err = input.Bool(text)
	case kind == protoreflect.Int32Kind:
		value, err = wholeFor[int32](f, text)
	case kind == protoreflect.Int64Kind:
		value, err = wholeFor[int64](f, text)
	case kind == protoreflect.Uint32Kind:
		value, err = wholeFor[uint32](f, text)
	case kind == protoreflect.Uint64Kind:
		value, err = wholeFor[uint64](f, text)
	case kind == protoreflect.FloatKind, kind == protoreflect.DoubleKind:
		value, err = input.Number(text)
	case kind == protoreflect.EnumKind:
		value = enumName(f.Enum(), text)
	case kind != protoreflect.MessageKind:
		return text, false, nil
	case f.Message().FullName() == "google.protobuf.Duration":
		value, err = seconds(text)
	case f.Message().FullName() == "google.protobuf.Timestamp":
		var at time.Time
		at, err = input.Time(text, nil) // The server's zone would be a guess.
		value = at.UTC().Format(time.RFC3339Nano)
	default:
		return text, false, nil
	}
	return fmt.Sprint(value), true, err
}

func wholeFor[T input.Integer](f protoreflect.FieldDescriptor, text string) (T, error) {
	if strings.HasSuffix(string(f.Name()), "bytes") {
		return input.Size[T](text)
	}
	if f.Name() == "max_attempts" && strings.EqualFold(strings.TrimSpace(text), "unlimited") {
		text = strconv.Itoa(api.UnlimitedAttempts)
	}
	return input.Int[T](text)
}

func seconds(text string) (string, error) {
	d, err := input.Duration(text)
	if err != nil {
		return "", err
	}
	written, err := protojson.Marshal(durationpb.New(d))
	return strings.Trim(string(written), `"`), err
}

// enumName returns the value that text names, with or without the prefix that all values have. Otherwise it returns text.
func enumName(e protoreflect.EnumDescriptor, text string) string {
	prefix := strings.TrimSuffix(string(e.Values().Get(0).Name()), "UNSPECIFIED")
	for i := range e.Values().Len() {
		if name := string(e.Values().Get(i).Name()); input.Is(text, name) || input.Is(text, strings.TrimPrefix(name, prefix)) {
			return name
		}
	}
	return text
}

// respellParameter is respell for the values of a parameter in a URL. A list of choices may have commas.
func respellParameter(f protoreflect.FieldDescriptor, texts []string) (clean []string, err error) {
	if f.IsList() && f.Enum() != nil {
		texts = strings.Split(strings.Join(texts, ","), ",")
	}
	for _, text := range texts {
		value, _, err := respell(f, text)
		if wrong, ok := errors.AsType[*input.Error](err); ok {
			if i := strings.LastIndexByte(text, ' '); i >= 0 {
				if _, _, err := respell(f, text[:i]+"+"+text[i+1:]); err == nil {
					wrong.Cause = "in a URL, write + as %2B"
				}
			}
		}
		if err != nil {
			return nil, err
		}
		clean = append(clean, value)
	}
	return clean, nil
}

// respellBody rewrites the values in data, which is valid JSON for an m. What it does not understand stays as it is.
// outer has the messages around m. One that contains itself is not followed, which limits the work.
func respellBody(m protoreflect.MessageDescriptor, data []byte, outer ...protoreflect.FullName) ([]byte, error) {
	all, err := membersOf(data)
	if err != nil || slices.Contains(outer, m.FullName()) {
		return data, nil
	}
	outer = append(outer, m.FullName())
	for i, member := range all {
		var items []json.RawMessage
		switch f := fieldOf(m, member.key); {
		case f == nil || f.IsMap():
		case !f.IsList():
			if all[i].value, err = respellValue(f, member.value, outer); err != nil {
				return nil, within(member.key, err)
			}
		case json.Unmarshal(member.value, &items) == nil && len(items) > 0:
			list := []byte{'['}
			for n, item := range items {
				if item, err = respellValue(f, item, outer); err != nil {
					return nil, within(fmt.Sprintf("%s[%d]", member.key, n), err)
				}
				list = append(append(list, item...), ',')
			}
			all[i].value = append(list[:len(list)-1], ']')
		}
	}
	return appendObject(make([]byte, 0, len(data)), all), nil
}

func respellValue(f protoreflect.FieldDescriptor, value json.RawMessage, outer []protoreflect.FullName) (json.RawMessage, error) {
	text := string(value[:min(len(value), 1000)])
	switch {
	case value[0] == '{' && f.Message() != nil && f.Message().ParentFile().Package() == f.ParentFile().Package():
		return respellBody(f.Message(), value, outer...)
	case f.Kind() == protoreflect.StringKind, f.Kind() == protoreflect.BytesKind, text == "null":
		return value, nil
	case value[0] == '"':
		if err := json.Unmarshal(value, &text); err != nil {
			return nil, err
		}
	}
	clean, typed, err := respell(f, text)
	switch {
	case err != nil:
		return nil, err
	case f.Kind() == protoreflect.BoolKind:
		return json.RawMessage(clean), nil
	case !typed || clean == text:
		return value, nil
	}
	return quoted(clean), nil
}
