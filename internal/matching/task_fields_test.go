package matching_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

// fill sets every field of a message to a value that is not its default.
func fill(m protoreflect.Message) {
	for i, fields := 0, m.Descriptor().Fields(); i < fields.Len(); i++ {
		switch f := fields.Get(i); {
		case f.Name() == "journal", f.Name() == "relayed": // Only the server and relays set these.
		case f.IsMap():
			m.Mutable(f).Map().Set(protoreflect.ValueOfString("name").MapKey(), protoreflect.ValueOfString("value"))
		case f.IsList():
			fill(m.Mutable(f).List().AppendMutable().Message())
		case f.Message() != nil:
			fill(m.Mutable(f).Message())
		default:
			m.Set(f, map[protoreflect.Kind]protoreflect.Value{
				protoreflect.BoolKind: protoreflect.ValueOfBool(true), protoreflect.EnumKind: protoreflect.ValueOfEnum(1),
				protoreflect.Int32Kind: protoreflect.ValueOfInt32(2), protoreflect.Int64Kind: protoreflect.ValueOfInt64(7200),
				protoreflect.FloatKind: protoreflect.ValueOfFloat32(2), protoreflect.DoubleKind: protoreflect.ValueOfFloat64(1),
				protoreflect.StringKind: protoreflect.ValueOfString(string(f.Name())), protoreflect.BytesKind: protoreflect.ValueOfBytes([]byte("{}")),
			}[f.Kind()])
		}
	}
}

// fullSpec returns a task with every field set, except the named ones.
func fullSpec(without ...protoreflect.Name) *v1.TaskSpec {
	s := &v1.TaskSpec{}
	fill(s.ProtoReflect())
	s.Id, s.RunAt, s.TimeToLive = matchingtest.Spec("").GetId(), timestamppb.New(time.Now().Add(3*time.Hour)), durationpb.New(24*time.Hour)
	s.PayloadFormat = nil // json_bytes stands in its place
	s.Retry.NoBackoff, s.Unique = false, &v1.Unique{Value: "unique"}
	for _, name := range without {
		s.ProtoReflect().Clear(s.ProtoReflect().Descriptor().Fields().ByName(name))
	}
	return s
}

// requireFields fails unless a stored task shows every field that is set in its spec. Most have the same name in both; a new
// field that does not must be added here.
func requireFields(t testing.TB, s *v1.TaskSpec, task *v1.Task) {
	t.Helper()
	starts := !task.GetRunAt().AsTime().Before(task.GetAddedAt().AsTime().Add(s.GetDelay().AsDuration()))
	held := task.GetHeldBy() == v1.HoldReason_HOLD_REASON_DEPENDENCY
	shown := map[protoreflect.Name]bool{
		"headers":      task.GetHeaders()["name"] == s.GetHeaders()["name"], // A move adds some.
		"time_to_live": task.GetExpiresAt().AsTime().Sub(task.GetAddedAt().AsTime()).Round(time.Hour) == s.GetTimeToLive().AsDuration(),
		"unique":       task.GetUnique() == s.GetUnique().GetValue(),
		"delay":        starts,
		"after":        held,
		"batch_size":   held && task.GetWaitingFor() >= s.GetBatchSize(),
	}
	got := task.ProtoReflect()
	for f, want := range s.ProtoReflect().Range {
		ok, special := shown[f.Name()]
		if same := got.Descriptor().Fields().ByName(f.Name()); !special && same != nil {
			ok = got.Get(same).Equal(want)
		}
		require.True(t, ok, "%s is not shown as %v in %v", f.Name(), want, task)
	}
}

// Dependencies cannot be combined with all other fields, and neither a move nor a schedule takes them.
var dependencyFields = []protoreflect.Name{"after", "batch", "batch_size", "ignore_failed_dependencies"}

func TestTaskSpec_everyFieldOutlastsARestart(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		store := matchingtest.NewStore(t, "")
		f := matchingtest.TimelessFixture(t, matching.Options{Router: store, Partitions: 1})
		plain, member := fullSpec(dependencyFields...), matchingtest.Spec("")
		final := fullSpec("run_at", "delay", "unique", "batch")
		final.BatchSize, final.After = 1, []*v1.TaskRef{{Id: plain.GetId(), Key: plain.GetKey()}}
		member.Batch = &v1.TaskRef{Id: final.GetId(), Key: final.GetKey()}
		for _, s := range []*v1.TaskSpec{plain, final, member} {
			require.Nil(t, f.Add("q", s)[0].GetError())
		}
		require.NoError(t, f.Stop(f.Ctx))

		f = matchingtest.TimelessFixture(t, matching.Options{Router: store, Partitions: 1})
		requireFields(t, plain, f.Get("q", plain.GetId()))
		final.IgnoreFailedDependencies = false // It shows only below, as does the member's batch.
		requireFields(t, final, f.Get("q", final.GetId()))
		for _, s := range []*v1.TaskSpec{plain, member} {
			_, err := f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId(), Key: s.GetKey()})
			require.NoError(t, err)
		}
		require.Equal(t, final.GetId(), f.Poll("q", 1, time.Minute, time.Minute)[0].GetId())
	})
}

func TestTaskSpec_everyFieldFollowsAMove(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		s := fullSpec(dependencyFields...)
		f.CreateWith("to", &v1.QueueConfig{})
		require.Nil(f, f.Add("q", s)[0].GetError())
		require.EqualValues(f, 1, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "to", All: true})).GetChanged())
		s.Unique = nil // It had a meaning only in the queue that the task has left.
		requireFields(f, s, f.Get("to", s.GetId()))
	})
}

func TestTaskSpec_everyFieldFollowsASchedule(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		s := fullSpec(append([]protoreflect.Name{"id", "run_at", "delay"}, dependencyFields...)...)
		_, err := f.PutSchedule(f.Ctx, &v1.PutScheduleRequest{Namespace: "default", Queue: "q", Name: "s", Spec: &v1.ScheduleSpec{
			Every: durationpb.New(matchingtest.SchedulePeriod), Task: s,
		}})
		require.NoError(f, err)
		time.Sleep(matchingtest.SchedulePeriod / 2)
		schedule := f.AfterPeriods(1)
		require.True(f, proto.Equal(s, schedule.GetSpec().GetTask()))
		requireFields(f, s, f.Get("q", schedule.GetLastTaskId()))
	})
}
