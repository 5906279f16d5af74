package adds

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/coalesce"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

func newCall(tasks int) *Call { return &Call{Outcomes: make([]Outcome, tasks)} }

func newAdders(limits coalesce.Limits) *Adders {
	all := new(Adders)
	all.Init(new(rpc.Client), limits)
	return all
}

func TestAdders_withoutWorkAreDropped(t *testing.T) {
	all := newAdders(coalesce.Limits{})
	for i := range maxIdleAdders + 10 {
		_, err := all.For(fmt.Sprint("q", i))
		require.NoError(t, err)
	}
	require.LessOrEqual(t, len(all.byQueue), maxIdleAdders)
}

func TestAdder_sharesNoRequestBetweenCallsWithTooManyDependencies(t *testing.T) {
	a, err := newAdders(coalesce.Limits{Bytes: 1 << 20}).For("q")
	require.NoError(t, err)
	require.Greater(t, 2*a.weight(&Call{Dependencies: api.MaxRequestDependencies/2 + 1}), a.Limits().Bytes)
}

func TestRequest_isWhatTheGeneratedCodeReads(t *testing.T) {
	for calls := 1; calls <= 2; calls++ {
		r := request{prefix: wire.AppendQueuePrefix(nil, "default", "emails")}
		want := &v1.AddTasksRequest{Namespace: "default", Queue: "emails", ItemErrors: calls > 1}
		for i := range calls {
			task := &v1.TaskSpec{Id: fmt.Sprint("task ", i), Kind: "k"}
			encoded, err := proto.Marshal(&v1.AddTasksRequest{Tasks: []*v1.TaskSpec{task}})
			require.NoError(t, err)
			r.calls = append(r.calls, &Call{Encoded: encoded, Outcomes: make([]Outcome, 1)})
			want.Tasks = append(want.Tasks, task)
		}
		data := r.AppendWire(nil)
		require.Len(t, data, r.WireSize())
		got := new(v1.AddTasksRequest)
		require.NoError(t, proto.Unmarshal(data, got))
		require.True(t, proto.Equal(got, want), "%v", got)
		require.Equal(t, "task 0", r.TaskID())
	}
}

func TestResponse_handsResultsToTheirCalls(t *testing.T) {
	message := &v1.AddTasksResponse{Results: []*v1.AddTasksResponse_Result{
		{Id: "1"},
		{Id: "2", AlreadyAdded: true},
		{Error: &v1.ItemError{Code: int32(codes.InvalidArgument), Reason: reason.InvalidKind, Message: "no"}},
		{Id: "4", Merged: true, Sequence: 7},
	}}
	data, err := proto.Marshal(message)
	require.NoError(t, err)
	calls := []*Call{newCall(1), newCall(2), newCall(0), newCall(1)}
	if err := (&response{calls: calls}).DecodeWire(data); err != nil {
		t.Fatal(err)
	}
	if o := calls[0].Outcomes[0]; o.AlreadyAdded || o.Err != nil {
		t.Errorf("first: %+v", o)
	}
	if o := calls[1].Outcomes[0]; !o.AlreadyAdded || o.Err != nil {
		t.Errorf("second: %+v", o)
	}
	if o := calls[1].Outcomes[1]; reason.Of(o.Err) != reason.InvalidKind {
		t.Errorf("third: %+v", o)
	}
	if r := calls[3].Outcomes[0]; r.ID != "4" || !r.Merged || r.Sequence != 7 {
		t.Errorf("fourth: %+v", r)
	}
	for _, calls := range [][]*Call{{newCall(3)}, {newCall(5)}, {newCall(2), newCall(3)}, {}} {
		if err := (&response{calls: calls}).DecodeWire(data); !errors.Is(err, wire.ErrResultCount) {
			t.Errorf("%d calls: error %v, want one about the number of results", len(calls), err)
		}
	}
}

func FuzzResponse_neverPanics(f *testing.F) {
	f.Add(wire.AppendString(nil, 1, string(wire.AppendString(nil, 1, "id"))))
	f.Fuzz(func(t *testing.T, data []byte) {
		_ = (&response{calls: []*Call{newCall(1), newCall(2)}}).DecodeWire(data)
	})
}

func BenchmarkWire_added(b *testing.B) {
	result := wire.AppendString(nil, 1, "01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10")
	added := bytes.Repeat(wire.AppendString(nil, 1, string(result)), 100)
	calls := []*Call{newCall(100)}
	b.Run("hand", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if err := (&response{calls: calls}).DecodeWire(added); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("generated", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if err := proto.Unmarshal(added, &v1.AddTasksResponse{}); err != nil {
				b.Fatal(err)
			}
		}
	})
}
