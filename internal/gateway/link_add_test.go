package gateway

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func FuzzAddStarter_decodesAsTheGeneratedCodeDoes(f *testing.F) {
	for _, task := range []*v1.TaskSpec{{}, {Id: "a", Kind: "k", Payload: []byte{0xff}}, {Kind: "k", Headers: map[string]string{"a": "b"}, Delay: durationpb.New(1)}} {
		data, err := proto.Marshal(&v1.AddTasksRequest{Namespace: "n", Queue: "q", Tasks: []*v1.TaskSpec{task}})
		require.NoError(f, err)
		f.Add(data)
		f.Add(data[:len(data)-1])
		f.Add(append(data, "\x12\x01r\x22\x01w"...))
	}
	f.Add([]byte("\x12\x01\xff\x1a\x00"))
	f.Add([]byte("\x1a\x03\x0a\x01\xff"))
	f.Add([]byte("\x1a\x00\x82\x80\x80\x80\x20\x00")) // a field number beyond the largest
	c := costOf(v1.TaskService_AddTasks_FullMethodName, api.DefaultLimits())
	f.Fuzz(func(t *testing.T, data []byte) {
		data = bytes.Clone(data)
		if w := c.request.Proto(data, &c.limits); w.Items() != 1 || w.Check() != nil {
			return
		}
		var want v1.AddTasksRequest
		err := proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, &want)
		s, a := addStarter{queue: "q", kind: "other"}, &startedAdd{}
		require.Equal(t, err == nil, s.decode(data, a))
		clear(data) // The connection uses its buffer again.
		require.True(t, err != nil || proto.Equal(&want, &a.Request), "got %v, want %v", &a.Request, &want)
	})
}
