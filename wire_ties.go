package switchyard

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// refers reports whether the task names other tasks.
func (t *Task) refers() bool { return len(t.After) > 0 || t.Batch != TaskRef{} }

// orderMatters reports whether the effect of adding the task depends on the tasks before it.
func (t *Task) orderMatters() bool { return t.Key != "" || t.Unique.spec != nil || t.refers() }

// encodeTies encodes the unique value, the dependencies and the time limits of a task as fields of a TaskSpec. Most
// tasks have none, so this is left to the generated code.
func encodeTies(t *Task) ([]byte, error) {
	if t.Unique.spec == nil && !t.refers() && t.BatchSize == 0 && !t.IgnoreFailedDependencies &&
		t.Timeout == 0 && t.KeepResult == 0 && t.KeepCompleted == 0 {
		return nil, nil
	}
	spec := &v1.TaskSpec{Unique: t.Unique.spec, BatchSize: int64(t.BatchSize), IgnoreFailedDependencies: t.IgnoreFailedDependencies,
		Timeout: durationProto(t.Timeout), KeepResult: durationProto(t.KeepResult), KeepCompleted: keepProto(t.KeepCompleted)}
	for _, ref := range t.After {
		spec.After = append(spec.After, ref.proto())
	}
	if t.Batch != (TaskRef{}) {
		spec.Batch = t.Batch.proto()
	}
	encoded, err := proto.Marshal(spec)
	if err != nil {
		return nil, reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "cannot encode Unique, After or Batch: %v", err)
	}
	return encoded, nil
}
