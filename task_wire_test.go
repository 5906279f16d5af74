package switchyard

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// specOf is a task as the generated code has it.
func specOf(task Task, id string) *v1.TaskSpec {
	spec := &v1.TaskSpec{
		Id: id, Kind: task.Kind, Payload: task.Payload, Headers: task.Headers,
		TimeToLive: wire.Duration(task.TTL), MaxAttempts: int32(task.MaxAttempts),
		Retry: task.Retry.proto(), LeaseTime: wire.Duration(task.LeaseTime),
		Priority: int32(task.Priority), FairnessKey: task.FairnessKey, FairnessWeight: float32(task.FairnessWeight),
		Key: task.Key, Unique: task.Unique.spec, BatchSize: int64(task.BatchSize), IgnoreFailedDependencies: task.IgnoreFailedDependencies,
	}
	for _, ref := range task.After {
		spec.After = append(spec.After, ref.proto())
	}
	if task.Batch.ID != "" {
		spec.Batch = task.Batch.proto()
	}
	if !task.RunAt.IsZero() {
		spec.RunAt = timestamppb.New(task.RunAt)
	}
	if task.Delay > 0 {
		spec.Delay = wire.Duration(task.Delay)
	}
	return spec
}

func checkAddRequest(t *testing.T, tasks ...Task) {
	t.Helper()
	want := &v1.AddTasksRequest{}
	var encoded []byte
	for _, task := range tasks {
		want.Tasks = append(want.Tasks, specOf(task, task.ID))
		var err error
		if encoded, err = appendTask(encoded, &task, task.ID); err != nil {
			t.Fatal(err)
		}
	}
	got := new(v1.AddTasksRequest)
	if err := proto.Unmarshal(encoded, got); err != nil {
		t.Fatal(err)
	}
	if !proto.Equal(got, want) {
		t.Fatalf("encoded\n%v\nwant\n%v", got, want)
	}
}

func TestAddRequest_isWhatTheGeneratedCodeReads(t *testing.T) {
	checkAddRequest(t,
		Task{ID: "a", Kind: "k"},
		Task{},
		Task{Key: "ann", Unique: Debounce("v", time.Second, 0)}, Task{After: []TaskRef{{"a", "q", "k"}, {}}},
		Task{Batch: TaskRef{ID: "b"}}, Task{BatchSize: OpenBatch}, Task{IgnoreFailedDependencies: true},
		Task{
			ID: NewID(), Kind: "welcome", Payload: []byte("payload"),
			Headers: map[string]string{"a": "1", "b": "", "": "x"},
			RunAt:   time.Date(2030, 1, 2, 3, 4, 5, 6, time.UTC), TTL: 1500 * time.Millisecond,
			MaxAttempts: 7, Retry: &RetryPolicy{InitialBackoff: time.Second, Multiplier: 1.5, Jitter: NoJitter},
			LeaseTime: time.Minute, Priority: 1, FairnessKey: "acme", FairnessWeight: 2.5,
		},
		Task{Kind: "old", RunAt: time.Unix(0, 0), TTL: -time.Nanosecond, MaxAttempts: -3, LeaseTime: -1500 * time.Millisecond, Priority: -2, FairnessWeight: -1},
		Task{Kind: "before 1970", RunAt: time.Unix(-5, 999)},
		Task{Kind: "empty retry", Retry: &RetryPolicy{}, Payload: bytes.Repeat([]byte("x"), 100_000)},
	)
}

func FuzzAddRequest(f *testing.F) {
	f.Add("id", "kind", []byte("payload"), "name", "value", int64(1), int64(2), 3, int64(4), 0.5)
	f.Fuzz(func(t *testing.T, id, kind string, payload []byte, name, value string, runAt, ttl int64, attempts int, lease int64, jitter float64) {
		task := Task{
			ID: id, Kind: kind, Payload: payload, Headers: map[string]string{name: value},
			TTL: time.Duration(ttl), MaxAttempts: attempts, LeaseTime: time.Duration(lease),
			Retry: &RetryPolicy{Jitter: jitter},
		}
		if runAt != 0 {
			task.RunAt = time.Unix(0, runAt)
		}
		if checkTask(&task, id) != nil || jitter != jitter {
			t.Skip()
		}
		checkAddRequest(t, task)
	})
}

func TestAppendTask_refusesWhatWouldSpoilASharedRequest(t *testing.T) {
	for name, c := range map[string]struct {
		task   Task
		reason string
	}{
		"id":       {Task{ID: "\xff", Kind: "k"}, reason.InvalidTaskID},
		"kind":     {Task{Kind: "\xff"}, reason.InvalidKind},
		"header":   {Task{Kind: "k", Headers: map[string]string{"a": "\xff"}}, reason.InvalidHeader},
		"name":     {Task{Kind: "k", Headers: map[string]string{"\xff": "a"}}, reason.InvalidHeader},
		"attempts": {Task{Kind: "k", MaxAttempts: 1 << 40}, reason.InvalidMaxAttempts},
		"priority": {Task{Kind: "k", Priority: 1 << 40}, reason.InvalidPriority},
		"key":      {Task{Kind: "k", Key: "\xff"}, reason.InvalidKey},
		"unique":   {Task{Kind: "k", Unique: Replace("\xff")}, reason.InvalidRequest},
		"fairness": {Task{Kind: "k", FairnessKey: "\xff"}, reason.InvalidFairness},
	} {
		before := []byte("before")
		after, err := appendTask(before, &c.task, c.task.ID)
		if Reason(err) != c.reason {
			t.Errorf("%s: error %v, want %s", name, err, c.reason)
		}
		if string(after) != "before" {
			t.Errorf("%s: the buffer was changed to %q", name, after)
		}
	}
}

// polled makes jobs of the tasks of a poll.
type polled struct {
	jobs   []Job
	tokens [][]byte
	left   []time.Duration
}

func (p *polled) Expect(int) {}

func (p *polled) Receive(task wire.LeasedTask, left time.Duration) {
	var job Job
	jobView{&job}.Fill(task)
	p.jobs = append(p.jobs, job)
	p.tokens = append(p.tokens, task.Token)
	p.left = append(p.left, left)
}

func TestPollResponse_isWhatTheGeneratedCodeWrites(t *testing.T) {
	now := time.Unix(1_900_000_000, 5).UTC()
	for name, size := range map[string]int{"small": 10, "large": wire.WholePollBytes} {
		t.Run(name, func(t *testing.T) {
			message := &v1.PollTasksResponse{
				ServerTime: timestamppb.New(now),
				Tasks: []*v1.LeasedTask{
					{
						Id: "id", Kind: "kind", Payload: bytes.Repeat([]byte("x"), size), Headers: map[string]string{"a": "1", "b": ""},
						Attempt: 2, MaxAttempts: 25, AddedAt: timestamppb.New(now.Add(-time.Hour)),
						LeaseDeadline: timestamppb.New(now.Add(30 * time.Second)), LeaseToken: []byte("token"), LastError: "oops", Priority: 2, FairnessKey: "acme",
						Key: "ann", Sequence: 7,
					},
					{Kind: "bare", LeaseDeadline: timestamppb.New(now)},
				},
			}
			var response polled
			data, err := proto.Marshal(message)
			require.NoError(t, err)
			require.NoError(t, new(wire.PollResponse).Decode(data, &response))
			clear(data) // gRPC uses the buffer again
			if len(response.jobs) != 2 {
				t.Fatalf("%d jobs, want 2", len(response.jobs))
			}
			job, want := &response.jobs[0], message.Tasks[0]
			if job.ID != want.Id || job.Kind != want.Kind || !bytes.Equal(job.Payload, want.Payload) ||
				len(job.Headers) != 2 || job.Headers["a"] != "1" || job.Attempt != 2 || job.MaxAttempts != 25 ||
				!job.AddedAt.Equal(want.AddedAt.AsTime()) || string(response.tokens[0]) != "token" || job.LastError != "oops" || job.Priority != 2 || job.FairnessKey != "acme" ||
				job.Key != "ann" || job.Sequence != 7 {
				t.Errorf("job %+v, want %v", job, want)
			}
			if response.left[0] != 30*time.Second || response.left[1] != 0 {
				t.Errorf("left of the leases: %v", response.left)
			}
			if cap(job.Payload) != len(job.Payload) {
				t.Error("appending to a payload would write over the rest of the message")
			}
		})
	}
}

func TestTaskStates_haveTheNumbersOfTheWire(t *testing.T) {
	for number, name := range v1.TaskState_name {
		state := taskStateOf(v1.TaskState(number))
		want := map[string]string{"TASK_STATE_UNSPECIFIED": "unknown", "TASK_STATE_DELAYED": "delayed", "TASK_STATE_READY": "ready",
			"TASK_STATE_LEASED": "leased", "TASK_STATE_RETRYING": "retrying", "TASK_STATE_DEAD": "dead",
			"TASK_STATE_COMPLETED": "completed", "TASK_STATE_CANCELLED": "cancelled", "TASK_STATE_EXPIRED": "expired",
			"TASK_STATE_HELD": "held", "TASK_STATE_MOVED": "moved", "TASK_STATE_SUPERSEDED": "superseded"}[name]
		if state.String() != want {
			t.Errorf("%s is %q, want %q", name, state, want)
		}
	}
	if s := taskStateOf(99); s != TaskUnknown || TaskState(99).String() != "unknown" {
		t.Errorf("a state of the future is %v", s)
	}
}
