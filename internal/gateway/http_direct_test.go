package gateway

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/gateway/taskjson"
)

// readsAlike reports whether read accepts a body, and fails if its result differs from that of the generic decoder.
func readsAlike[M proto.Message](t *testing.T, read func(string, string, []byte) (M, bool), body string) bool {
	data := []byte(body)
	got, ok := read("", "", data)
	if ok {
		clear(data) // The request must not depend on it.
		want := got.ProtoReflect().New().Interface()
		require.NoError(t, jsonMarshaler{}.Unmarshal([]byte(body), want), body)
		require.True(t, proto.Equal(want, got), "%s\nwant %v\ngot  %v", body, want, got)
	}
	return ok
}

func anyReadsAlike(t *testing.T, body string) bool {
	add, poll := readsAlike(t, taskjson.ReadAdd, body), readsAlike(t, taskjson.ReadPoll, body)
	complete, extend := readsAlike(t, taskjson.ReadComplete, body), readsAlike(t, taskjson.ReadExtend, body)
	return readsAlike(t, taskjson.ReadRecord, body) || add || poll || complete || extend
}

func addOf(fields string) string { return `{"tasks":[{` + fields + `}]}` }

var usualBodies = []string{
	`{}`, " {\n\t\"tasks\" : [ { } , {\"kind\": \"a\"}, {\"kind\": \"a\"}, {\"kind\": \"b\"} ],\r\n\"stickyWorker\": \"w\" } ",
	addOf(`"id":"1","kind":"k","payload":"aGk=","headers":{"a":"b","text":""},"key":"é","priority":5`),
	addOf(`"runAt":"2030-01-02T15:04:05.25+01:00","timeToLive":"60s","maxAttempts":3,"leaseTime":"0.5s","fairnessKey":"f","delay":"1.000000001s"`),
	addOf(`"run_at":"2030-01-02T15:04:05Z","time_to_live":"0s","max_attempts":0,"lease_time":"5s","fairness_key":""`),
	addOf(`"payload":""`), addOf(`"payload":"\/\u002B8="`), addOf(`"text":""`), addOf(`"text":"a\"\\\/\b\f\n\r\t\u0000\u00e9\ud83d\ude00é"`),
	addOf(`"json":null`), addOf(`"json": { "a b\\" : [1.10, -0, 2e+3, 12345678901234567890, true, false, {}, []], "\u0061": "<\" é" }`),
	`{"identity":"me","maxTasks":10,"wait":"1.5s","leaseTime":"60s","stickyWorker":"w","queueMustExist":true,"maxTasksPerKey":2,"kinds":["a","b"],"heartbeatSeconds":5}`,
	`{"max_tasks":10,"lease_time":"60s","sticky_worker":"w","queue_must_exist":false,"max_tasks_per_key":2,"heartbeat_seconds":5}`,
	`{"complete":{"leaseTokens":["AQ=="],"results":[{"json":[1]}],"acceptExpired":true},"maxTasks":2}`, `{"complete":{}}`,
	`{"leaseTokens":["AQ==","AQID"],"acceptExpired":true}`, `{"lease_tokens":[],"accept_expired":false}`,
	`{"records":[{"leaseToken":"AQ==","name":"é","value":{"json":[1]},"elapsed":"0.5s"},{"lease_token":"AQI="}]}`,
	`{"extensions":[{"leaseToken":"AQ==","leaseTime":"120s"},{"lease_token":"AQI=","lease_time":"1s"}]}`,
}

var unusualBodies = []string{
	``, `null`, `[]`, `{`, `{}{}`, "{}\x00", `{,}`, `{"tasks":[{},]}`, `{"tasks":[],}`, `{"tasks":[],"tasks":[]}`, `{"tasks":null}`, `{"queue":"q"}`,
	`{"t\u0061sks":[]}`, `{"maxTasks":1,"max_tasks":1}`, `{"maxTasks":01}`, `{"maxTasks":1.5}`, `{"maxTasks":1e2}`, `{"maxTasks":"1"}`,
	`{"maxTasks":4294967297}`, `{"queueMustExist":truer}`, `{"wait":"5m"}`, `{"wait":"01s"}`, `{"wait":"1.s"}`, `{"wait":"x.5s"}`, `{"wait":"0.0000000001s"}`,
	addOf(`"text":"a","json":1`), addOf(`"text":null`), addOf(`"text":"\ud800"`), addOf(`"text":"\ude00\ud83d"`), addOf(`"text":"\u+123"`), addOf(`"text":"\x"`),
	addOf("\"kind\":\"\xff\""), addOf("\"kind\":\"\n\""), addOf("\"payload\":\"aG\nk=\""), addOf(`"payload":"aGk"`), addOf(`"payload":"-_8="`),
	addOf(`"payload":"===="`), addOf(`"payload":"aGk=aGk="`), addOf(`"headers":{"a":"","a":""}`), addOf(`"headers":{"a":null}`),
	addOf(`"json":01`), addOf(`"json":1 .5`), addOf(`"json":-`), addOf(`"json":[1 2]`), addOf(`"json":{"a"}`), addOf(`"unique":{"value":"v"}`),
	addOf(`"cost":{"tokens":2}`), `{"batches":{"k":2}}`,
	addOf(`"json":` + string(bytes.Repeat([]byte("["), 100)) + string(bytes.Repeat([]byte("]"), 100))),
	addOf(`"runAt":"0000-01-01T00:00:00Z"`), addOf(`"runAt":"2030-01-02T15:04:05.0123456789Z"`), addOf(`"runAt":"2030-01-02T15:04:05,5Z"`),
}

func TestHTTP_onlyUsualBodiesAreReadDirectly(t *testing.T) {
	for _, body := range usualBodies {
		require.True(t, anyReadsAlike(t, body), body)
	}
	for _, body := range unusualBodies {
		require.False(t, anyReadsAlike(t, body), body)
	}
}

func FuzzHTTPDirectRequests(f *testing.F) {
	for _, body := range append(usualBodies, unusualBodies...) {
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body string) { anyReadsAlike(t, body) })
}

// writesAlike reports whether a response is written directly, and fails if that differs from what the generic encoder writes.
func writesAlike(t *testing.T, m proto.Message) bool {
	got, ok := taskjson.Append([]byte("before"), m)
	if ok {
		want, err := marshalJSON(m)
		require.NoError(t, err)
		require.Equal(t, "before"+string(want), string(got))
	}
	return ok
}

func directResponses() []proto.Message {
	return []proto.Message{&v1.AddTasksResponse{}, &v1.PollTasksResponse{}, &v1.CompleteTasksResponse{}, &v1.ExtendLeasesResponse{}, &v1.RecordStepsResponse{}}
}

// fill sets every field that the descriptor of m has.
func fill(m protoreflect.Message) proto.Message {
	value := func(f protoreflect.FieldDescriptor, empty protoreflect.Value) protoreflect.Value {
		switch empty.Interface().(type) {
		case protoreflect.Message:
			fill(empty.Message())
			return empty
		case protoreflect.EnumNumber:
			return protoreflect.ValueOfEnum(1)
		case bool:
			return protoreflect.ValueOf(true)
		case int32:
			return protoreflect.ValueOf(int32(f.Number()))
		case int64:
			return protoreflect.ValueOf(int64(f.Number()))
		case uint64:
			return protoreflect.ValueOf(uint64(f.Number()))
		case string:
			return protoreflect.ValueOf(f.JSONName())
		case []byte:
			return protoreflect.ValueOf([]byte(f.JSONName()))
		}
		panic("add the type of " + f.FullName() + " here, and the field to package taskjson")
	}
	for i := range m.Descriptor().Fields().Len() {
		switch f := m.Descriptor().Fields().Get(i); {
		case f.FullName() == "switchyard.v1.Step.details": // Only ListSteps has them.
		case f.IsMap():
			entries := m.Mutable(f).Map()
			for _, key := range []string{"b", "a", "é"} {
				entries.Set(protoreflect.ValueOf(key).MapKey(), value(f, entries.NewValue()))
			}
		case f.IsList():
			list := m.Mutable(f).List()
			list.Append(value(f, list.NewElement()))
			list.Append(list.NewElement())
		default:
			m.Set(f, value(f, m.NewField(f)))
		}
	}
	return m.Interface()
}

// A new field of these responses fails here until package taskjson writes it. One of a request is safe, because it is declined.
func TestHTTP_directResponsesHaveEveryField(t *testing.T) {
	for _, m := range directResponses() {
		require.True(t, writesAlike(t, m))
		require.True(t, writesAlike(t, fill(m.ProtoReflect())))
	}
}

func TestHTTP_responsesFullOfControlCharactersAreNotWrittenDirectly(t *testing.T) {
	for _, c := range []byte{1, 0x7f} {
		task := &v1.LeasedTask{Payload: bytes.Repeat([]byte{c}, 1000), PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_TEXT.Enum()}
		require.True(t, writesAlike(t, &v1.PollTasksResponse{Tasks: []*v1.LeasedTask{task}}))
		require.False(t, writesAlike(t, &v1.PollTasksResponse{Tasks: []*v1.LeasedTask{task, task}}))
	}
}

func FuzzHTTPDirectResponses(f *testing.F) {
	add := func(m proto.Message) {
		data, err := proto.Marshal(m)
		require.NoError(f, err)
		f.Add(data)
	}
	for _, m := range directResponses() {
		add(fill(m.ProtoReflect()))
	}
	for format := range v1.PayloadFormat(4) {
		for _, payload := range []string{"", "\xff", "\"\xff\"", "\x00\x1f\b\f\r\t\\", " { \"a\":\n[\"<é\u202e\x7f\\n \", 1e3] } ", "1 2"} {
			add(&v1.PollTasksResponse{Tasks: []*v1.LeasedTask{{Payload: []byte(payload), PayloadFormat: &format}}})
		}
	}
	for _, nanos := range []int32{0, 1000, 120_000_000, -1, 1e9} {
		add(&v1.PollTasksResponse{ServerTime: &timestamppb.Timestamp{Seconds: -1, Nanos: nanos}})
		add(&v1.CompleteTasksResponse{Results: []*v1.ItemResult{{Error: &v1.ItemError{RetryAfter: &durationpb.Duration{Nanos: nanos}}}}})
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, m := range directResponses() {
			if proto.Unmarshal(data, m) == nil {
				writesAlike(t, m)
			}
		}
	})
}
