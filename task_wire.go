package switchyard

import (
	"math"
	"slices"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// appendTask encodes t as an item of AddTasksRequest.tasks (3). It copies
// everything, so that t may be changed afterwards.
func appendTask(dst []byte, t *Task, id string) ([]byte, error) {
	if err := checkTask(t, id); err != nil {
		return dst, err
	}
	constraints, err := encodeConstraints(t)
	if err != nil {
		return dst, err
	}
	var retryPolicy *v1.RetryPolicy
	retrySize := 0
	if t.Retry != nil {
		retryPolicy = t.Retry.proto()
		retrySize = proto.Size(retryPolicy)
	}

	// The length of an item stands before its fields, so it is computed first. Each field below must
	// therefore appear twice, and under the same condition.
	size := wire.SizeBytes(len(id)) + wire.SizeBytes(len(t.Kind)) + wire.SizeBytes(len(t.Payload))
	for name, value := range t.Headers {
		size += 1 + protowire.SizeBytes(sizeHeader(name, value))
	}
	if !t.RunAt.IsZero() {
		size += wire.TimeSpan(t.RunAt).SizeField()
	}
	if t.Delay > 0 {
		size += wire.DurationSpan(t.Delay).SizeField()
	}
	if t.TTL != 0 {
		size += wire.DurationSpan(t.TTL).SizeField()
	}
	if t.MaxAttempts != 0 {
		size += 1 + protowire.SizeVarint(uint64(t.MaxAttempts))
	}
	if retryPolicy != nil {
		size += 1 + protowire.SizeBytes(retrySize)
	}
	if t.LeaseTime != 0 {
		size += wire.DurationSpan(t.LeaseTime).SizeField()
	}
	if t.Priority != 0 {
		size += 1 + protowire.SizeVarint(uint64(t.Priority))
	}
	size += wire.SizeBytes(len(t.FairnessKey)) + wire.SizeBytes(len(t.Key)) + len(constraints)
	if t.JSON {
		size += protowire.SizeTag(24) + 1
	}
	weight := float32(t.FairnessWeight)
	if weight != 0 {
		size += 1 + protowire.SizeFixed32()
	}

	dst = slices.Grow(dst, 1+protowire.SizeBytes(size))
	dst = protowire.AppendTag(dst, 3, protowire.BytesType)
	dst = protowire.AppendVarint(dst, uint64(size))
	dst = wire.AppendString(dst, 1, id)
	dst = wire.AppendString(dst, 2, t.Kind)
	if len(t.Payload) > 0 {
		dst = protowire.AppendBytes(protowire.AppendTag(dst, 3, protowire.BytesType), t.Payload)
	}
	for name, value := range t.Headers {
		dst = protowire.AppendTag(dst, 4, protowire.BytesType)
		dst = protowire.AppendVarint(dst, uint64(sizeHeader(name, value)))
		// A map's entry has both fields, even the empty ones.
		dst = protowire.AppendString(protowire.AppendTag(dst, 1, protowire.BytesType), name)
		dst = protowire.AppendString(protowire.AppendTag(dst, 2, protowire.BytesType), value)
	}
	if !t.RunAt.IsZero() {
		dst = wire.TimeSpan(t.RunAt).AppendField(dst, 5)
	}
	if t.TTL != 0 {
		dst = wire.DurationSpan(t.TTL).AppendField(dst, 6)
	}
	if t.MaxAttempts != 0 {
		dst = protowire.AppendVarint(protowire.AppendTag(dst, 7, protowire.VarintType), uint64(t.MaxAttempts))
	}
	if retryPolicy != nil {
		dst = protowire.AppendTag(dst, 8, protowire.BytesType)
		dst = protowire.AppendVarint(dst, uint64(retrySize))
		if dst, err = (proto.MarshalOptions{Deterministic: true}).MarshalAppend(dst, retryPolicy); err != nil {
			return dst, reason.New(codes.InvalidArgument, reason.InvalidRetryPolicy, nil, "cannot encode the retry policy: %v", err)
		}
	}
	if t.LeaseTime != 0 {
		dst = wire.DurationSpan(t.LeaseTime).AppendField(dst, 9)
	}
	if t.Priority != 0 {
		dst = protowire.AppendVarint(protowire.AppendTag(dst, 10, protowire.VarintType), uint64(t.Priority))
	}
	dst = wire.AppendString(dst, 11, t.FairnessKey)
	if weight != 0 {
		dst = protowire.AppendFixed32(protowire.AppendTag(dst, 12, protowire.Fixed32Type), math.Float32bits(weight))
	}
	if t.Delay > 0 {
		dst = wire.DurationSpan(t.Delay).AppendField(dst, 14)
	}
	dst = append(wire.AppendString(dst, 15, t.Key), constraints...)
	if t.JSON {
		dst = protowire.AppendVarint(protowire.AppendTag(dst, 24, protowire.VarintType), 1)
	}
	return dst, nil
}

func sizeHeader(name, value string) int {
	return 2 + protowire.SizeBytes(len(name)) + protowire.SizeBytes(len(value))
}

// checkTask refuses what cannot travel: a request that does not decode would
// fail for all that share it. Everything else is for the server to judge.
func checkTask(t *Task, id string) error {
	switch {
	case !utf8.ValidString(id):
		return reason.New(codes.InvalidArgument, reason.InvalidTaskID, nil, "the task id %q is not valid UTF-8", id)
	case !utf8.ValidString(t.Kind):
		return reason.New(codes.InvalidArgument, reason.InvalidKind, nil, "the kind %q is not valid UTF-8", t.Kind)
	case t.MaxAttempts < math.MinInt32 || t.MaxAttempts > math.MaxInt32:
		return reason.New(codes.InvalidArgument, reason.InvalidMaxAttempts, nil, "max attempts is %d; it must be between 1 and 1000", t.MaxAttempts)
	case t.Priority < math.MinInt32 || t.Priority > math.MaxInt32:
		return reason.New(codes.InvalidArgument, reason.InvalidPriority, nil, "the priority is %d; it must be between 1 and 5", t.Priority)
	case !utf8.ValidString(t.Key):
		return reason.New(codes.InvalidArgument, reason.InvalidKey, nil, "the key %q is not valid UTF-8", t.Key)
	case !utf8.ValidString(t.FairnessKey):
		return reason.New(codes.InvalidArgument, reason.InvalidFairness, nil, "the fairness key %q is not valid UTF-8", t.FairnessKey)
	}
	for name, value := range t.Headers {
		if !utf8.ValidString(name) || !utf8.ValidString(value) {
			return reason.New(codes.InvalidArgument, reason.InvalidHeader, map[string]string{"field": name}, "the header %q is not valid UTF-8; send binary data in the payload", name)
		}
	}
	return t.Cost.check()
}

// refers reports whether the task names other tasks.
func (t *Task) refers() bool { return len(t.After) > 0 || t.Batch != TaskRef{} }

// orderMatters reports whether the effect of adding the task depends on the tasks before it.
func (t *Task) orderMatters() bool { return t.Key != "" || t.Unique.spec != nil || t.refers() }

// encodeConstraints encodes the unique value, the dependencies, the cost and the time limits of a task as fields of a TaskSpec. Most
// tasks have none, so this is left to the generated code.
func encodeConstraints(t *Task) ([]byte, error) {
	if t.Unique.spec == nil && !t.refers() && t.BatchSize == 0 && !t.IgnoreFailedDependencies &&
		t.Timeout == 0 && t.KeepResult == 0 && t.KeepCompleted == 0 && t.OnFailure == nil && !t.ChildrenInherit && len(t.Cost) == 0 {
		return nil, nil
	}
	spec := &v1.TaskSpec{Unique: t.Unique.spec, BatchSize: int64(t.BatchSize), IgnoreFailedDependencies: t.IgnoreFailedDependencies,
		Timeout: wire.Duration(t.Timeout), KeepResult: wire.Duration(t.KeepResult), KeepCompleted: keepProto(t.KeepCompleted), OnFailure: t.OnFailure.proto()}
	spec.ChildrenInherit = unlessZero(t.ChildrenInherit)
	spec.Cost = t.Cost
	for _, ref := range t.After {
		spec.After = append(spec.After, ref.proto())
	}
	if t.Batch != (TaskRef{}) {
		spec.Batch = t.Batch.proto()
	}
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(spec)
	if err != nil {
		return nil, reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "cannot encode Unique, After or Batch: %v", err)
	}
	return encoded, nil
}
