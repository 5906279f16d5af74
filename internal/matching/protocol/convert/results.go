package convert

import (
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Value returns the stored form of a result or a checkpoint, or nil if there is none.
func Value(v *v1.Value) *rows.Value {
	if v == nil || len(v.Payload) == 0 && v.PayloadFormat == nil {
		return nil
	}
	return &rows.Value{Format: uint8(v.GetPayloadFormat()), Bytes: v.Payload}
}

// ValueProto reverses Value. It always sets the format, which tells an empty value from none.
func ValueProto(v *rows.Value) *v1.Value {
	if v == nil {
		return nil
	}
	return &v1.Value{Payload: v.Bytes, PayloadFormat: v1.PayloadFormat(v.Format).Enum()}
}

// Progress converts a worker's report, which may be nil.
func Progress(p *v1.Progress) *partition.Progress {
	if p == nil {
		return nil
	}
	return &partition.Progress{Fraction: p.GetFraction(), HasFraction: p.Fraction != nil, Text: p.Text}
}

// ProgressProto reverses Progress.
func ProgressProto(p *partition.Progress) *v1.Progress {
	if p == nil {
		return nil
	}
	out := &v1.Progress{Text: p.Text, UpdatedAt: timestamppb.New(time.Unix(0, p.At))}
	if p.HasFraction {
		out.Fraction = new(p.Fraction)
	}
	return out
}

// Parents returns the field after of a task whose IDs have been checked.
func Parents(s *v1.TaskSpec, queue string) []rows.Parent {
	all := make([]rows.Parent, len(s.GetAfter()))
	for i, ref := range s.GetAfter() {
		id, _ := uuid.Parse(ref.GetId())
		if all[i] = (rows.Parent{ID: [16]byte(id), Queue: ref.GetQueue(), Key: ref.GetKey()}); all[i].Queue == "" {
			all[i].Queue = queue
		}
	}
	return all
}

// ParentsProto reverses Parents.
func ParentsProto(b *rows.Body) (refs []*v1.TaskRef) {
	if b.Extensions == "" {
		return nil
	}
	for _, p := range b.Parents() {
		refs = append(refs, &v1.TaskRef{Id: p.ID.String(), Queue: p.Queue, Key: p.Key})
	}
	return refs
}

func optionsOf(s *v1.TaskSpec) (o rows.Options) {
	if s.Timeout == nil && s.KeepResult == nil && s.KeepCompleted == nil {
		return o
	}
	o = rows.Options{Timeout: int64(s.Timeout.AsDuration()), KeepResult: int64(s.KeepResult.AsDuration()), KeepCompleted: int64(s.KeepCompleted.AsDuration())}
	if s.KeepCompleted != nil && o.KeepCompleted == 0 {
		o.KeepCompleted = -1
	}
	return o
}

// optionsProto reverses optionsOf.
func optionsProto(b *rows.Body) (timeout, keepResult, keepCompleted *durationpb.Duration) {
	o := b.Extensions.Options()
	if o.KeepCompleted != 0 {
		keepCompleted = durationpb.New(time.Duration(max(o.KeepCompleted, 0)))
	}
	return unlessZero(time.Duration(o.Timeout)), unlessZero(time.Duration(o.KeepResult)), keepCompleted
}

func unlessZero(d time.Duration) *durationpb.Duration {
	if d <= 0 {
		return nil
	}
	return durationpb.New(d)
}

// jsonBytes returns the field json_bytes for a stored format.
func jsonBytes(format uint8) *bool {
	if format != rows.FormatJSONBytes {
		return nil
	}
	return new(true)
}
