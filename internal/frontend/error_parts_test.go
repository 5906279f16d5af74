package frontend_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/frontend"
)

func frontendAt(t *testing.T, b frontend.Backend, level feature.Level) *frontend.Frontend {
	gate := &feature.Gate{}
	gate.Raise(level)
	f, err := frontend.New(frontend.Options{Backend: b, Limits: api.DefaultLimits(), Level: gate})
	require.NoError(t, err)
	return f
}

// passedOn returns what the backend gets of a failure.
func passedOn(t *testing.T, level feature.Level, text string, parts *v1.TaskError) *v1.FailTasksRequest_Failure {
	b := &recorder{}
	resp, err := frontendAt(t, b, level).FailTasks(t.Context(), &v1.FailTasksRequest{
		Queue: "q", Failures: []*v1.FailTasksRequest_Failure{{LeaseToken: []byte("t"), Error: text, ErrorParts: parts}}})
	require.NoError(t, err)
	require.Nil(t, resp.GetResults()[0].GetError())
	return b.fails[0].Failures[0]
}

func TestFailTasks_passesOnAFailedStepOnlyIfItCanBeStored(t *testing.T) {
	passed := func(level feature.Level, name string) *string {
		b := &recorder{}
		failures := []*v1.FailTasksRequest_Failure{{LeaseToken: []byte("t"), FailedStep: &name}}
		_, err := frontendAt(t, b, level).FailTasks(t.Context(), &v1.FailTasksRequest{Queue: "q", Failures: failures})
		require.NoError(t, err)
		return b.fails[0].Failures[0].FailedStep
	}
	require.Equal(t, new("ship"), passed(feature.Sixth, "ship"))
	require.Equal(t, new(""), passed(feature.Sixth, ""))
	require.Nil(t, passed(feature.Fifth, "ship"))
	require.Nil(t, passed(feature.Sixth, strings.Repeat("x", api.MaxStepNameBytes+1)))
}

func TestFailTasks_composesTheTextFromThePartsAtEveryLevel(t *testing.T) {
	for want, parts := range map[string]*v1.TaskError{
		"T: m\ns": {Type: "T", Message: "m", Stack: "s"}, "T: m": {Type: "T", Message: "m"}, "T": {Type: "T"}, "m\ns": {Message: "m", Stack: "s"},
	} {
		require.NotNil(t, passedOn(t, feature.Newest, "", parts).GetErrorParts())
		old := passedOn(t, feature.Base, "", parts)
		require.Equal(t, want, old.GetError())
		require.Nil(t, old.GetErrorParts())
	}
	require.Equal(t, "own", passedOn(t, feature.Newest, "own", &v1.TaskError{Type: "T"}).GetError())
}

func TestFailTasks_makesPartsFitInsteadOfRefusingThem(t *testing.T) {
	long := "begin" + strings.Repeat("é", 5000) + "end"
	got := passedOn(t, feature.Newest, "", &v1.TaskError{Type: long, Message: long, Stack: long}).GetErrorParts()
	for part, limit := range map[*string]int{&got.Type: api.MaxErrorTypeBytes, &got.Message: api.MaxErrorMessageBytes, &got.Stack: api.MaxErrorStackBytes} {
		require.LessOrEqual(t, len(*part), limit)
		require.Regexp(t, `^begin.* \[…\] .*end$`, *part)
	}
	const asJSON, asText, asBytes = v1.PayloadFormat_PAYLOAD_FORMAT_JSON, v1.PayloadFormat_PAYLOAD_FORMAT_TEXT, v1.PayloadFormat(0)
	for _, c := range []struct {
		data, want     string
		format, stored v1.PayloadFormat
	}{
		{`{"a":1}`, `{"a":1}`, asJSON, asJSON},
		{`{"a":`, `{"a":`, asJSON, asText},
		{`"` + long + `"`, api.CutError(`"`+long+`"`, api.MaxErrorDetailsBytes), asJSON, asText},
		{"\xff", "\uFFFD", asText, asText},
		{"\xff", "\xff", 99, asBytes},
		{long, "", asBytes, asBytes},
	} {
		details := passedOn(t, feature.Newest, "", &v1.TaskError{Details: &v1.Value{Payload: []byte(c.data), PayloadFormat: &c.format}}).GetErrorParts().GetDetails()
		require.Equal(t, c.want, string(details.GetPayload()))
		require.Equal(t, c.stored, details.GetPayloadFormat())
	}
}

func TestPollTasks_refusesALongWorkerVersion(t *testing.T) {
	_, err := newFrontend(t, &recorder{}, nil).PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "q", WorkerVersion: strings.Repeat("v", api.MaxWorkerVersionBytes+1)})
	require.Equal(t, reason.InvalidIdentity, reason.Of(err))
}
