package switchyard

import (
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestTask_everyFieldIsSentAndReadBackFromASchedule(t *testing.T) {
	ref := TaskRef{ID: "01a22a47-9b45-7f5d-874c-a79ab0b84e25"}
	special := map[string]any{
		"ID": ref.ID, "Payload": []byte("x"), "Headers": map[string]string{"name": "value"}, "RunAt": time.Now().Add(time.Hour),
		"Retry":  &RetryPolicy{InitialBackoff: time.Second, MaxBackoff: time.Minute, Multiplier: 3, Jitter: 0.5},
		"Unique": Unique{&v1.Unique{Value: "u"}}, "After": []TaskRef{ref}, "Batch": ref,
	}
	var task Task
	for field, v := range reflect.ValueOf(&task).Elem().Fields() {
		if value, ok := special[field.Name]; ok {
			v.Set(reflect.ValueOf(value))
		} else if v.Kind() == reflect.String {
			v.SetString(field.Name)
		} else if v.Kind() == reflect.Bool {
			v.SetBool(true)
		} else {
			v.Set(reflect.ValueOf(2).Convert(field.Type))
		}
	}
	sent, err := task.spec(task.ID)
	require.NoError(t, err)
	for i, fields := 0, sent.ProtoReflect().Descriptor().Fields(); i < fields.Len(); i++ {
		// Payloads of the SDK are bytes.
		require.True(t, sent.ProtoReflect().Has(fields.Get(i)) || fields.Get(i).Name() == "payload_format", fields.Get(i).Name())
	}

	again, err := new(taskOf(sent)).spec("")
	require.NoError(t, err)
	// A schedule refuses these.
	sent.Id, sent.RunAt, sent.Delay = "", nil, nil
	sent.After, sent.Batch, sent.BatchSize, sent.IgnoreFailedDependencies = nil, nil, 0, false
	require.True(t, proto.Equal(sent, again), "%v was read back as %v", sent, again)
}
