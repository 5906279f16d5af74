package gateway

import (
	"net/url"
	"testing"

	"github.com/grpc-ecosystem/grpc-gateway/v2/utilities"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

const (
	cleanTask = `{"tasks":[{"kind":"1d","json":{"delay":"5m"},"delay":"300s","runAt":"2030-01-02T08:00:00Z","maxAttempts":100,"fairnessWeight":0.5,
		"ignoreFailedDependencies":true,"retry":{"maxBackoff":"86400s"},"unique":{"value":"v","mode":"MODE_RUN_AGAIN"},"headers":{"delay":"5m"}}]}`
	typedTask = `{"tasks":[{"kind":"1d","json":{"delay":"5m"},"text":null,"delay":"5m","runAt":"2030-01-02 09:00+01:00","maxAttempts":"0100","fairnessWeight":".5",
		"ignoreFailedDependencies":"yes","retry":{"maxBackoff":"1d"},"unique":{"value":"v","mode":"run-again"},"headers":{"delay":"5m"}}]}`
)

func requireSame(t *testing.T, want, got proto.Message) {
	t.Helper()
	require.True(t, proto.Equal(want, got), "want %v\ngot  %v", want, got)
}

func TestHTTP_typedValuesInABodyMeanTheSameAsCleanOnes(t *testing.T) {
	for _, c := range []struct {
		m            proto.Message
		clean, typed string
	}{
		{&v1.AddTasksRequest{}, cleanTask, typedTask},
		{&v1.CreateNamespaceRequest{}, `{"quotas":{"bytes":"1073741824","tasks":1000}}`, `{"quotas":{"bytes":"1GiB","tasks":"1,000"}}`},
		{&v1.TaskFilter{}, `{"states":["TASK_STATE_CANCELLED",5],"kinds":[]}`, `{"states":["Canceled",5],"kinds":[]}`},
	} {
		want := proto.Clone(c.m)
		require.NoError(t, jsonMarshaler{}.Unmarshal([]byte(c.clean), want))
		require.NoError(t, jsonMarshaler{}.Unmarshal([]byte(c.typed), c.m))
		requireSame(t, want, c.m)
	}
}

func TestHTTP_typedValuesInAURLMeanTheSameAsCleanOnes(t *testing.T) {
	read := func(query string) (*v1.ListTasksRequest, error) {
		values, err := url.ParseQuery(query)
		require.NoError(t, err)
		m := &v1.ListTasksRequest{}
		return m, strictQuery{}.Parse(m, values, utilities.NewDoubleArray(nil))
	}
	want, err := read("filter.states=TASK_STATE_READY&filter.states=TASK_STATE_DEAD&filter.silentFor=86400s&filter.addedAfter=2030-01-02T08:00:00Z&reverse=true&pageSize=1000")
	require.NoError(t, err)
	got, err := read("filter.states=ready,+DEAD&filter.silentFor=1d&filter.addedAfter=2030-01-02+09:00%2B01:00&reverse=yes&pageSize=1e3")
	require.NoError(t, err)
	requireSame(t, want, got)

	_, err = read("filter.addedAfter=2030-01-02T09:00:00+01:00")
	require.ErrorContains(t, err, "write + as %2B")
	_, err = read("filter.addedAfter=2030-01-02T09:00:00")
	require.ErrorContains(t, err, "it has no zone")
}

// A mistake elsewhere in a body must not change what its clean values mean.
func FuzzRespellBody(f *testing.F) {
	f.Add([]byte(`{"tasks":[{"delay":"1.5s","priority":1e0,"fairnessWeight":0.1,"retry":null,"after":[{}],"unique":{"mode":2}}]}`))
	f.Add([]byte(typedTask))
	f.Fuzz(func(t *testing.T, data []byte) {
		var strict, lenient v1.AddTasksRequest
		if jsonIn.Unmarshal(data, &strict) != nil {
			_ = jsonMarshaler{}.Unmarshal(data, &lenient) // It must not panic.
		} else if clean, err := respellBody(strict.ProtoReflect().Descriptor(), data); err == nil {
			require.NoError(t, jsonIn.Unmarshal(clean, &lenient))
			requireSame(t, &strict, &lenient)
		}
	})
}
