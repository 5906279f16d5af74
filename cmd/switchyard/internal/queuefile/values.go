package queuefile

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/input"
)

// key is a key of the file, for a part of a message M.
type key[M proto.Message] struct {
	name string
	// paths are the fields that it stands for, as in an update mask.
	paths []string
	read  func(M, entry) error
	// write returns nil for the default.
	write func(M) *yaml.Node
}

// valueType says how a single value is typed. parse returns nil for the default.
type valueType struct {
	parse  func(text string) (any, error)
	format func(protoreflect.Value) *yaml.Node
}

// single returns the key for a field that holds a single value.
func single[M proto.Message](name, path string, t valueType) key[M] {
	read := func(message M, e entry) error {
		value, err := parsed(e, t.parse)
		if err != nil || value == nil {
			return err
		}
		m, field := fieldAt(message, path, true)
		m.Set(field, protoreflect.ValueOf(value))
		return nil
	}
	write := func(message M) *yaml.Node {
		m, field := fieldAt(message, path, false)
		if !m.Has(field) {
			return nil
		}
		return t.format(m.Get(field))
	}
	return key[M]{name, []string{path}, read, write}
}

// fieldAt returns a field and the message that holds it. Only with create does it change anything.
func fieldAt(message proto.Message, path string, create bool) (protoreflect.Message, protoreflect.FieldDescriptor) {
	m := message.ProtoReflect()
	for {
		name, rest, nested := strings.Cut(path, ".")
		field := m.Descriptor().Fields().ByTextName(name)
		if !nested {
			return m, field
		}
		if create {
			m.Mutable(field)
		}
		m = m.Get(field).Message()
		path = rest
	}
}

// parsed reads a single value with a function of package input.
func parsed[T any](e entry, parse func(string) (T, error)) (value T, err error) {
	text, err := e.text()
	if err != nil {
		return value, err
	}
	value, err = parse(text)
	if err != nil {
		return value, e.wrong("%v", err)
	}
	return value, nil
}

func untyped[T any](parse func(string) (T, error)) func(string) (any, error) {
	return func(text string) (any, error) { return parse(text) }
}

// or adds a word that stands for a value.
func (t valueType) or(name string, value any) valueType {
	parse := func(text string) (any, error) {
		if input.Is(text, name) {
			return value, nil
		}
		parsed, err := t.parse(text)
		if wrong, ok := errors.AsType[*input.Error](err); ok {
			wrong.Want += `, or "` + name + `"`
		}
		return parsed, err
	}
	format := func(v protoreflect.Value) *yaml.Node {
		if v.Interface() == value {
			return quoted(name)
		}
		return t.format(v)
	}
	return valueType{parse, format}
}

// omitting does not write the value that is the default.
func (t valueType) omitting(usual string) valueType {
	format := func(v protoreflect.Value) *yaml.Node {
		if n := t.format(v); n.Value != usual {
			return n
		}
		return nil
	}
	return valueType{t.parse, format}
}

var (
	text     = valueType{func(text string) (any, error) { return text, nil }, func(v protoreflect.Value) *yaml.Node { return quoted(v.String()) }}
	count    = valueType{untyped(input.Int[int32]), formatInt}
	bigCount = valueType{untyped(input.Int[int64]), formatInt}
	size     = valueType{untyped(input.Size[int64]), formatSize}
	number   = valueType{untyped(input.Number), func(v protoreflect.Value) *yaml.Node { return decimal(v.Float(), 64) }}
	weight   = valueType{parseWeight, func(v protoreflect.Value) *yaml.Node { return decimal(v.Float(), 32) }}
	rate     = valueType{untyped(input.Rate), func(v protoreflect.Value) *yaml.Node { return formatRate(v.Float()) }}.or(cli.None, nil)
	limit    = count.or(cli.None, nil)
	attempts = count.or(cli.UnlimitedAttempts, int32(api.UnlimitedAttempts))
	flag     = valueType{parseFlag, formatFlag}
	duration = valueType{parseDuration, formatDuration}
	// durationOrZero is for the settings whose flags take 0 for the default.
	durationOrZero = valueType{parseDurationOrZero, formatDuration}
)

func formatInt(v protoreflect.Value) *yaml.Node { return word(strconv.FormatInt(v.Int(), 10)) }

func decimal(f float64, bits int) *yaml.Node { return word(strconv.FormatFloat(f, 'f', -1, bits)) }

func formatSize(v protoreflect.Value) *yaml.Node {
	n := v.Int()
	unit := ""
	for _, larger := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if n == 0 || n%1024 != 0 {
			break
		}
		n /= 1024
		unit = larger
	}
	return word(strconv.FormatInt(n, 10) + unit)
}

func parseWeight(text string) (any, error) {
	n, err := input.Number(text)
	return float32(n), err
}

func parseFlag(text string) (any, error) {
	on, err := input.Bool(text)
	if !on {
		return nil, err
	}
	return true, err
}

func formatFlag(v protoreflect.Value) *yaml.Node {
	if !v.Bool() {
		return nil
	}
	return word("true")
}

func parseDuration(text string) (any, error) {
	d, err := input.Duration(text)
	return durationpb.New(d).ProtoReflect(), err
}

func parseDurationOrZero(text string) (any, error) {
	if d, err := input.Duration(text); d == 0 {
		return nil, err
	}
	return parseDuration(text)
}

func formatDuration(v protoreflect.Value) *yaml.Node {
	return word(durationText(v.Message().Interface().(*durationpb.Duration).AsDuration()))
}

// durationText returns 1h instead of 1h0m0s.
func durationText(d time.Duration) string {
	text := d.String()
	if d != 0 && d%time.Minute == 0 {
		text = strings.TrimSuffix(text, "0s")
	}
	if d != 0 && d%time.Hour == 0 {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// choice is an enum whose values from 1 on have these names.
func choice(names ...string) valueType {
	parse := func(text string) (any, error) {
		name, err := input.Choice(text, names...)
		return protoreflect.EnumNumber(1 + slices.Index(names, name)), err
	}
	format := func(v protoreflect.Value) *yaml.Node {
		if n := int(v.Enum()); n >= 1 && n <= len(names) {
			return quoted(names[n-1])
		}
		return word(strconv.Itoa(int(v.Enum()))) // It is of a newer server, and cannot be read back by mistake.
	}
	return valueType{parse, format}
}

// retryKeys are the keys of a retry policy.
func retryKeys[M proto.Message](prefix, jitter, path string) []key[M] {
	return []key[M]{
		single[M](prefix+"backoff", path+".initial_backoff", duration),
		single[M](prefix+"max-backoff", path+".max_backoff", duration),
		single[M](prefix+"backoff-multiplier", path+".multiplier", number),
		single[M](prefix+jitter, path+".jitter", number),
		single[M](prefix+"no-backoff", path+".no_backoff", flag),
	}
}

// formatRate writes a whole number for each second, minute, hour or day, if that means exactly the same.
func formatRate(perSecond float64) *yaml.Node {
	for _, per := range []struct {
		suffix  string
		seconds float64
	}{{"", 1}, {"/m", 60}, {"/h", 3600}, {"/24h", 86400}} {
		if n := math.Round(perSecond * per.seconds); n/per.seconds == perSecond && (per.seconds == 1 || len(decimal(perSecond, 64).Value) > 8) {
			return word(decimal(n, 64).Value + per.suffix)
		}
	}
	return decimal(perSecond, 64)
}
