package wire

import (
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

// marshal encodes v as gRPC does.
func marshal(t testing.TB, v any) []byte {
	t.Helper()
	out, err := NewCodec().Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Free()
	return out.Materialize()
}

func unmarshal(data []byte, v any) error {
	return NewCodec().Unmarshal(mem.BufferSlice{mem.SliceBuffer(data)}, v)
}

func TestItemsResponse_knowsWhichItemFailed(t *testing.T) {
	data := marshal(t, &v1.CompleteTasksResponse{Results: []*v1.ItemResult{{}, {Error: &v1.ItemError{Reason: reason.LeaseLost}}, {}}})
	response := ItemsResponse{Want: 3}
	if err := unmarshal(data, &response); err != nil {
		t.Fatal(err)
	}
	if len(response.Errs) != 3 || response.Errs[0] != nil || !errors.Is(response.Errs[1], taskerr.ErrLeaseLost) || response.Errs[2] != nil {
		t.Errorf("errors %v", response.Errs)
	}
	for _, want := range []int{2, 4} {
		if err := unmarshal(data, &ItemsResponse{Want: want}); !errors.Is(err, ErrResultCount) {
			t.Errorf("for %d items: error %v", want, err)
		}
	}
	fine := ItemsResponse{Want: 2}
	if err := unmarshal(marshal(t, &v1.CompleteTasksResponse{Results: []*v1.ItemResult{{}, {}}}), &fine); err != nil || fine.Errs != nil {
		t.Errorf("all well: %v, %v", fine.Errs, err)
	}
}

func TestDurations_survive(t *testing.T) {
	for _, d := range []time.Duration{0, 1, -1, time.Second, -time.Second, 1500 * time.Millisecond, -1500 * time.Millisecond, 1<<63 - 1, -1 << 63} {
		s := DurationSpan(d)
		if got := (&durationpb.Duration{Seconds: s.seconds, Nanos: int32(s.nanos)}).AsDuration(); got != d {
			t.Errorf("%v became %v", d, got)
		}
	}
}

// leased collects the tasks of a poll.
type leased []LeasedTask

func (l *leased) Expect(n int)                             { *l = make([]LeasedTask, 0, n) }
func (l *leased) Receive(task LeasedTask, _ time.Duration) { *l = append(*l, task) }

func FuzzDecode_neverPanics(f *testing.F) {
	message, err := proto.Marshal(&v1.PollTasksResponse{Tasks: []*v1.LeasedTask{{
		Id: "id", Headers: map[string]string{"a": "b"}, AddedAt: timestamppb.Now(), LeaseDeadline: timestamppb.Now()}}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(message)
	f.Fuzz(func(t *testing.T, data []byte) {
		var tasks leased
		_ = new(PollResponse).Decode(data, &tasks)
		_ = unmarshal(data, &ItemsResponse{Want: 2})
		if generated := new(v1.PollTasksResponse); proto.Unmarshal(data, generated) == nil && len(tasks) > len(generated.Tasks) {
			t.Fatalf("%d tasks, the generated code sees %d", len(tasks), len(generated.Tasks))
		}
	})
}

// The benchmarks of the wire compare the hand-written codecs with generated code, on messages of 100 tasks. They favour the generated
// code, whose results the SDK would still have to convert to its own types.
func BenchmarkWire_poll(b *testing.B) {
	now := timestamppb.Now()
	task := &v1.LeasedTask{
		Id: "01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10", Kind: "mail", Payload: make([]byte, 256), Attempt: 1, MaxAttempts: 25,
		AddedAt: now, LeaseDeadline: now, LeaseToken: make([]byte, 32),
	}
	polled := marshal(b, &v1.PollTasksResponse{ServerTime: now, Tasks: slices.Repeat([]*v1.LeasedTask{task}, 100)})
	b.Run("hand", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if err := new(PollResponse).Decode(polled, new(leased)); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("generated", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if err := proto.Unmarshal(polled, &v1.PollTasksResponse{}); err != nil {
				b.Fatal(err)
			}
		}
	})
}
