package taskfields

import (
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/assert"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Dependencies names the fields that cannot be combined with all others, and that few copies take.
const Dependencies = "after batch batch_size ignore_failed_dependencies"

// Spec returns a task with every field set, except the named ones. A string can have several names.
func Spec(without ...string) *v1.TaskSpec {
	s := &v1.TaskSpec{}
	fill(s.ProtoReflect())
	s.Id = uuid.Must(uuid.NewV7()).String()
	s.RunAt = timestamppb.New(time.Now().Add(3 * time.Hour))
	s.TimeToLive = durationpb.New(24 * time.Hour)
	s.Unique = &v1.Unique{Value: "unique"}
	// These two exclude other fields.
	s.Retry.NoBackoff = false
	s.OnFailure.Retry.NoBackoff = false
	// json_bytes stands in place of the format. Only the server and relays set the others.
	return Without(s, append(without, "payload_format journal relayed")...)
}

// Without returns a copy of a task that lacks the named fields.
func Without(s *v1.TaskSpec, names ...string) *v1.TaskSpec {
	s = proto.CloneOf(s)
	m := s.ProtoReflect()
	for name := range strings.FieldsSeq(strings.Join(names, " ")) {
		m.Clear(m.Descriptor().Fields().ByName(protoreflect.Name(name)))
	}
	return s
}

// fill sets every field of a message to a value that is not its default.
func fill(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case f.Name() == "journal", f.Name() == "relayed":
		case f.IsMap():
			m.Mutable(f).Map().Set(protoreflect.ValueOfString("name").MapKey(), sample(f.MapValue()))
		case f.IsList():
			fill(m.Mutable(f).List().AppendMutable().Message())
		case f.FullName() == "google.protobuf.Duration.nanos":
		case f.Message() != nil:
			fill(m.Mutable(f).Message())
		default:
			m.Set(f, sample(f))
		}
	}
}

func sample(f protoreflect.FieldDescriptor) protoreflect.Value {
	return map[protoreflect.Kind]protoreflect.Value{
		protoreflect.BoolKind:   protoreflect.ValueOfBool(true),
		protoreflect.EnumKind:   protoreflect.ValueOfEnum(1),
		protoreflect.Int32Kind:  protoreflect.ValueOfInt32(2),
		protoreflect.Int64Kind:  protoreflect.ValueOfInt64(7200),
		protoreflect.FloatKind:  protoreflect.ValueOfFloat32(2),
		protoreflect.DoubleKind: protoreflect.ValueOfFloat64(1),
		protoreflect.StringKind: protoreflect.ValueOfString(string(f.Name())),
		protoreflect.BytesKind:  protoreflect.ValueOfBytes([]byte("{}")),
	}[f.Kind()]
}

// Require fails unless a stored task shows every field that is set in a spec. Most have the same name in both; a new field
// that does not must be added here.
func Require(t testing.TB, s *v1.TaskSpec, task *v1.Task) {
	t.Helper()
	added := task.GetAddedAt().AsTime()
	held := task.GetHeldBy() == v1.HoldReason_HOLD_REASON_DEPENDENCY
	shown := map[protoreflect.Name]bool{
		"headers":      task.GetHeaders()["name"] == s.GetHeaders()["name"], // A move adds some.
		"time_to_live": task.GetExpiresAt().AsTime().Sub(added).Round(time.Hour) == s.GetTimeToLive().AsDuration(),
		"unique":       task.GetUnique() == s.GetUnique().GetValue(),
		"delay":        !task.GetRunAt().AsTime().Before(added.Add(s.GetDelay().AsDuration())),
		"after":        held,
		"batch_size":   held && task.GetWaitingFor() >= s.GetBatchSize(),
	}
	var lost []protoreflect.Name
	got := task.ProtoReflect()
	for f, want := range s.ProtoReflect().Range {
		ok, special := shown[f.Name()]
		if same := got.Descriptor().Fields().ByName(f.Name()); !special && same != nil {
			ok = got.Get(same).Equal(want)
		}
		if !ok {
			lost = append(lost, f.Name())
		}
	}
	if !assert.Empty(t, lost, "the task %v lacks these fields of %v", task, s) {
		t.FailNow()
	}
}

// RequireAllBut fails unless a copy has every field that is set in the original, except exactly the named ones. The two may be
// different messages, whose fields are matched by name.
func RequireAllBut(t testing.TB, original, copied proto.Message, names ...string) {
	t.Helper()
	var lacks []string
	got := copied.ProtoReflect()
	for f, want := range original.ProtoReflect().Range {
		same := got.Descriptor().Fields().ByName(f.Name())
		if same == nil || !got.Get(same).Equal(want) {
			lacks = append(lacks, string(f.Name()))
		}
	}
	if !assert.ElementsMatch(t, strings.Fields(strings.Join(names, " ")), lacks, "the fields that the copy does not take") {
		t.FailNow()
	}
}
