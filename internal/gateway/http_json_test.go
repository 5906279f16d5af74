package gateway

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"google.golang.org/protobuf/proto"
)

// interruptedMessage calls a function whenever its fields are looked at.
type interruptedMessage struct {
	protoreflect.MessageDescriptor
	meanwhile func()
}

func (m interruptedMessage) Fields() protoreflect.FieldDescriptors {
	m.meanwhile()
	return m.MessageDescriptor.Fields()
}

func TestHTTP_aRequestThatOverlapsTheFirstFindsItsPayload(t *testing.T) {
	add := new(v1.AddTasksRequest).ProtoReflect().Descriptor()
	withPayload.Clear()
	require.True(t, hasPayload(interruptedMessage{add, func() { require.True(t, hasPayload(add)) }}))
}

func TestHTTP_responsesCannotControlATerminal(t *testing.T) {
	data, err := jsonMarshaler{}.Marshal(&v1.Task{Kind: "é\u202e\u009b"})
	require.NoError(t, err)
	require.Contains(t, string(data), `"é\u202e\u009b"`)
}

func TestHTTP_largeResponsesHaveTheSameJSONAsSmallOnes(t *testing.T) {
	polled := &v1.PollTasksResponse{Tasks: []*v1.LeasedTask{{}, {Payload: []byte{0xff}, Headers: map[string]string{"payload": "x"}}}}
	listed := &v1.ListTasksResponse{Tasks: []*v1.Task{{}}}
	all := []proto.Message{polled, listed}
	for n := range v1.PayloadFormat_name {
		payload, format := []byte("{ \"a\":\n\"<é\u202e\x7f\\n\" }"), v1.PayloadFormat(n).Enum()
		polled.Tasks = append(polled.Tasks, &v1.LeasedTask{Payload: payload, PayloadFormat: format})
		listed.Tasks = append(listed.Tasks, &v1.Task{Payload: payload, PayloadFormat: format})
		all = append(all, &v1.CallResponse{Payload: payload, PayloadFormat: format})
	}
	for _, m := range all {
		got, err := marshalLarge(t.Context(), m)
		require.NoError(t, err)
		want, err := marshalJSON(m)
		require.NoError(t, err)
		require.Equal(t, string(want), string(got))
	}
}

func TestHTTP_invalidValuesAreExplainedWithoutProtobufTerms(t *testing.T) {
	for task, want := range map[string]string{
		`{"delay":90}`:                 `tasks[0].delay: must be a duration such as 30s, 1h30m or 7d, not "90"; each number needs a unit`,
		`{"runAt":"tomorrow"}`:         `tasks[0].runAt: must be a time such as 2030-01-02T15:04:05Z, not "tomorrow"`,
		`{"payload":"a b"}`:            `tasks[0].payload: must be a string in base64; send plain text as "text", and JSON as "json"`,
		"{\n\"text\":\"a\",}":          `invalid JSON at line 2, column 11: remove the comma before }`,
		`{"text":"a"}]} {"x":[{}`:      `invalid JSON at line 1, column 26: unexpected text after the end of the document`,
		"{\"json\":\"Jos\xe9\"}":       `invalid JSON at line 1, column 23: the text is not in UTF-8`,
		`{"text":"a","t\u0065xt":"b"}`: `tasks[0].text: appears twice`,
		`{"t\u0065xt":"a","kind":5}`:   `tasks[0].kind: invalid value for string field kind: 5`,
		`{"kind":5}`:                   `tasks[0].kind: invalid value for string field kind: 5`,
	} {
		require.EqualError(t, jsonMarshaler{}.Unmarshal([]byte(`{"tasks":[`+task+`]}`), &v1.AddTasksRequest{}), want)
	}
}

func TestHTTP_theMostDeeplyNestedResultCanBeAwaited(t *testing.T) {
	deep := strings.Repeat("[", 10_000) + strings.Repeat("]", 10_000)
	result := &v1.Value{Payload: []byte(" " + deep), PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()}
	data, err := marshalJSON(&v1.AwaitTasksResponse{Results: []*v1.AwaitTasksResponse_Result{{Task: &v1.Task{Result: result}}}})
	require.NoError(t, err)
	require.Contains(t, string(data), `"json":`+deep)
}
