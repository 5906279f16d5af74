package queuefile

import (
	"encoding/base64"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/input"
)

type scheduleKey = key[*v1.ScheduleSpec]

var option = single[*v1.ScheduleSpec]

// defaultKind is that of "schedule put".
const defaultKind = "default"

// scheduleKeys have the names of the flags of "schedule put". They are read in this order, so one can depend on those above it.
var scheduleKeys = slices.Concat([]scheduleKey{
	option("cron", "cron", text),
	option("time-zone", "time_zone", valueType{func(name string) (any, error) { return input.ZoneName(name), nil }, text.format}),
	option("every", "every", duration),
	moment("start-at", "start_at"),
	moment("end-at", "end_at"),
	option("jitter", "jitter", duration),
	option("missed", "missed", choice("one", "skip", "all").omitting("one")),
	option("grace", "grace", duration),
	option("max-missed", "max_missed", count),
	option("overlap", "overlap", choice("allow", "skip", "replace").omitting("allow")),

	option("kind", "task.kind", text.omitting(defaultKind)),
	{"payload", []string{"task.payload"}, readPayload, writePayload},
	{"payload-base64", []string{"task.payload"}, readBase64, writeBase64},
	{"payload-format", []string{"task.payload_format", "task.json_bytes"}, readFormat, writeFormat},
	{"header", []string{"task.headers"}, eachEntry(readHeader), writeHeaders},
	option("key", "task.key", text),
	option("priority", "task.priority", count),
	option("fairness-key", "task.fairness_key", text),
	option("fairness-weight", "task.fairness_weight", weight),
	option("children-inherit", "task.children_inherit", flag),
	{"cost", []string{"task.cost"}, eachEntry(readCost), writeCost},
	option("max-attempts", "task.max_attempts", attempts),
	option("ttl", "task.time_to_live", duration),
	option("lease-time", "task.lease_time", duration),
	option("task-timeout", "task.timeout", duration),
	option("keep-result", "task.keep_result", duration),
	option("keep-completed", "task.keep_completed", duration),
}, retryKeys[*v1.ScheduleSpec]("", "backoff-jitter", "task.retry"), []scheduleKey{
	option("unique", "task.unique.value", text),
	option("unique-for", "task.unique.window", duration),
	debounce(),
	option("debounce-max", "task.unique.max_delay", duration),
	{"unique-mode", []string{"task.unique.mode", "task.unique.until_started"}, readUniqueMode, writeUniqueMode},

	option("on-failure", "task.on_failure.kind", text),
	option("on-failure-queue", "task.on_failure.queue", text),
	option("on-cancel", "task.on_failure.on_cancel", flag),
	// Only SDKs and files can set the rest.
	option("on-failure-max-attempts", "task.on_failure.max_attempts", attempts),
	option("on-failure-lease-time", "task.on_failure.lease_time", duration),
	option("on-failure-task-timeout", "task.on_failure.timeout", duration),
}, retryKeys[*v1.ScheduleSpec]("on-failure-", "backoff-jitter", "task.on_failure.retry"))

// moment returns the key for a time. A file must mean the same on every machine, so it never uses the local zone.
func moment(name, path string) scheduleKey {
	read := func(s *v1.ScheduleSpec, e entry) error {
		var zone *time.Location
		if s.TimeZone != "" {
			known, err := input.Zone(s.TimeZone)
			if err != nil {
				return e.wrong("cannot be read in the unknown time zone %.64q; use an IANA name such as Europe/Berlin", s.TimeZone)
			}
			zone = known
		}
		at, err := parsed(e, func(text string) (time.Time, error) { return input.Time(text, zone) })
		m, field := fieldAt(s, path, true)
		m.Set(field, protoreflect.ValueOf(timestamppb.New(at).ProtoReflect()))
		return err
	}
	format := func(v protoreflect.Value) *yaml.Node {
		return word(v.Message().Interface().(*timestamppb.Timestamp).AsTime().Format(time.RFC3339Nano))
	}
	k := option(name, path, valueType{format: format})
	k.read = read
	return k
}

// readPayload takes a single value as it is, and writes a list or a mapping as JSON.
func readPayload(s *v1.ScheduleSpec, e entry) (err error) {
	if e.value.Kind == yaml.ScalarNode {
		s.Task.Payload, err = parsed(e, func(text string) ([]byte, error) { return []byte(text), nil })
	} else {
		s.Task.Payload, err = appendJSON(nil, e)
	}
	s.Task.JsonBytes = isJSON(s.Task.Payload)
	return err
}

func writePayload(s *v1.ScheduleSpec) *yaml.Node {
	payload := s.GetTask().GetPayload()
	if len(payload) == 0 || !utf8.Valid(payload) {
		return nil
	}
	return quoted(string(payload))
}

func readBase64(s *v1.ScheduleSpec, e entry) error {
	if s.Task.Payload != nil {
		return e.errorf("use payload or payload-base64, not both")
	}
	text, err := e.text()
	if err != nil {
		return err
	}
	s.Task.Payload, err = base64.StdEncoding.DecodeString(strings.Join(strings.Fields(text), ""))
	if err != nil {
		return e.wrong("is not valid: %v", err)
	}
	s.Task.JsonBytes = isJSON(s.Task.Payload)
	return nil
}

func writeBase64(s *v1.ScheduleSpec) *yaml.Node {
	if utf8.Valid(s.GetTask().GetPayload()) {
		return nil
	}
	return quoted(base64.StdEncoding.EncodeToString(s.Task.Payload))
}

// The formats of a payload. The default is jsonBytes for a JSON object or array, and otherwise plainBytes.
const (
	plainBytes = "bytes"
	jsonBytes  = "json-bytes"
	textFormat = "text"
	jsonFormat = "json"
)

func readFormat(s *v1.ScheduleSpec, e entry) error {
	name, err := parsed(e, func(text string) (string, error) {
		return input.Choice(text, plainBytes, textFormat, jsonFormat, jsonBytes)
	})
	s.Task.JsonBytes = name == jsonBytes
	switch name {
	case textFormat:
		s.Task.PayloadFormat = v1.PayloadFormat_PAYLOAD_FORMAT_TEXT.Enum()
	case jsonFormat:
		s.Task.PayloadFormat = v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()
	}
	return err
}

func writeFormat(s *v1.ScheduleSpec) *yaml.Node {
	switch t := s.GetTask(); {
	case t.GetPayloadFormat() == v1.PayloadFormat_PAYLOAD_FORMAT_TEXT:
		return quoted(textFormat)
	case t.GetPayloadFormat() == v1.PayloadFormat_PAYLOAD_FORMAT_JSON:
		return quoted(jsonFormat)
	case t.GetJsonBytes() == isJSON(t.GetPayload()):
		return nil
	case t.GetJsonBytes():
		return quoted(jsonBytes)
	}
	return quoted(plainBytes)
}

func readHeader(s *v1.ScheduleSpec, e entry) (err error) {
	if s.Task.Headers == nil {
		s.Task.Headers = map[string]string{}
	}
	s.Task.Headers[e.key], err = e.text()
	return err
}

func writeHeaders(s *v1.ScheduleSpec) *yaml.Node {
	var p pairs
	headers := s.GetTask().GetHeaders()
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		p.add(name, quoted(headers[name]))
	}
	return p.orNil()
}

func readCost(s *v1.ScheduleSpec, e entry) (err error) {
	if s.Task.Cost == nil {
		s.Task.Cost = map[string]float64{}
	}
	s.Task.Cost[e.key], err = parsed(e, cli.ParseAmount)
	return err
}

func writeCost(s *v1.ScheduleSpec) *yaml.Node {
	var p pairs
	cost := s.GetTask().GetCost()
	for _, name := range slices.Sorted(maps.Keys(cost)) {
		p.add(name, decimal(cost[name], 64))
	}
	return p.orNil()
}

// debounce returns the key that also selects its mode, as the flag does.
func debounce() scheduleKey {
	k := option("debounce", "task.unique.debounce", duration)
	readDuration := k.read
	k.read = func(s *v1.ScheduleSpec, e entry) error {
		if err := readDuration(s, e); err != nil {
			return err
		}
		s.Task.Unique.Mode = v1.Unique_MODE_DEBOUNCE
		return nil
	}
	return k
}

const untilStarted = "until-started"

var uniqueModes = map[string]v1.Unique_Mode{
	"keep-first": v1.Unique_MODE_KEEP_FIRST,
	untilStarted: v1.Unique_MODE_KEEP_FIRST,
	"replace":    v1.Unique_MODE_REPLACE,
	"run-again":  v1.Unique_MODE_RUN_AGAIN,
}

func readUniqueMode(s *v1.ScheduleSpec, e entry) error {
	if s.Task.Unique == nil {
		return e.wrong("needs unique")
	}
	if s.Task.Unique.Debounce != nil {
		return e.errorf("use unique-mode or debounce, not both")
	}
	name, err := parsed(e, func(text string) (string, error) { return input.Choice(text, slices.Sorted(maps.Keys(uniqueModes))...) })
	s.Task.Unique.Mode = uniqueModes[name]
	s.Task.Unique.UntilStarted = name == untilStarted
	return err
}

func writeUniqueMode(s *v1.ScheduleSpec) *yaml.Node {
	switch u := s.GetTask().GetUnique(); {
	case u.GetUntilStarted():
		return quoted(untilStarted)
	case u.GetMode() == v1.Unique_MODE_REPLACE:
		return quoted("replace")
	case u.GetMode() == v1.Unique_MODE_RUN_AGAIN:
		return quoted("run-again")
	}
	return nil
}
