package weigh

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestJSON_refusesBombsButNotLargePayloads(t *testing.T) {
	limits := api.DefaultLimits()
	for _, c := range []struct{ before, repeated, after, want string }{
		{`{"tasks":[`, `{},`, `{}]}`, reason.BatchTooLarge},
		{`{"tasks":[{"json":[]},`, `{},`, `{}]}`, reason.BatchTooLarge},
		{`{"tasks":[{"headers":{`, `"":"",`, `"":""}}]}`, reason.RequestTooLarge},
		{`{"updateMask":"`, `a\u002c`, `a"}`, reason.RequestTooLarge},
		{``, `[`, ``, reason.RequestTooLarge},
		{`{"tasks":[{"json": [`, `{},`, `{}]}]}`, ""},
		{`{"json":[`, `1,`, `1]}`, ""},
		{`{"text":"`, `\",[`, `"}`, ""},
	} {
		w := JSON([]byte(c.before+strings.Repeat(c.repeated, 30_000)+c.after), &limits)
		require.Equal(t, c.want, reason.Of(w.Check()), c.before)
	}
}

func FuzzPortWeight_countsAllThatIsDecoded(f *testing.F) {
	f.Add([]byte("\x1a\x00\x1a\x02\x22\x00"))
	f.Add([]byte(`{"queue":"json","tasks":[{},{"kind":"\\","headers":{"json":"b","c":"d"}}]}`))
	limits := api.DefaultLimits()
	shape := ShapeOf((&v1.AddTasksRequest{}).ProtoReflect().Descriptor())
	f.Fuzz(func(t *testing.T, data []byte) {
		check := func(w Weight, decode func([]byte, proto.Message) error) {
			var req v1.AddTasksRequest
			_ = decode(data, &req) // what it has built before an error takes memory too
			headers := 0
			for _, task := range req.Tasks {
				headers += len(task.Headers)
			}
			if w.Check() == nil && (w.items < len(req.Tasks) || w.parts < headers) {
				t.Fatalf("%d tasks with %d headers weigh %+v", len(req.Tasks), headers, w)
			}
		}
		check(shape.Proto(data, &limits), proto.Unmarshal)
		check(JSON(data, &limits), protojson.Unmarshal)
	})
}

func TestProto_groupsAreRefusedBeforeDecoding(t *testing.T) {
	limits, shape := api.DefaultLimits(), ShapeOf(new(v1.AddTasksRequest).ProtoReflect().Descriptor())
	for _, data := range []string{"\x0b\x0b", "\x1a\x02\x0b\x0c"} { // in the request, and in a task
		w := shape.Proto([]byte(data), &limits)
		require.ErrorContains(t, w.Check(), "group")
	}
}

func TestWeight_everyTaskCanHaveAllItsDependencies(t *testing.T) {
	limits := api.DefaultLimits()
	ref := `{"id":"01968d5c-1f2a-7b3c-8d4e-5f6a7b8c9d0e","queue":"","key":""}`
	task := `{"after":[` + strings.Repeat(ref+",", api.MaxDependencies-1) + ref + `]}`
	w := JSON([]byte(`{"tasks":[`+strings.Repeat(task+",", 20)+task+`]}`), &limits)
	require.NoError(t, w.Check())
}

func TestWeight_countsWhatRegisteringDependenciesTakes(t *testing.T) {
	limits := api.DefaultLimits()
	req := &v1.AddTasksRequest{Tasks: []*v1.TaskSpec{{After: []*v1.TaskRef{{}, {}, {}}, Retry: &v1.RetryPolicy{}}}}
	wire, err := proto.Marshal(req)
	require.NoError(t, err)
	for _, w := range []Weight{
		ShapeOf(req.ProtoReflect().Descriptor()).Proto(wire, &limits),
		JSON([]byte(`{"tasks":[{"aft\u0065r":[{},{},{}],"retry":{},"json":[{}]}]}`), &limits),
	} {
		require.Equal(t, 3, w.Bytes()/dependencyBytes)
	}
}
