package switchyardtest

import (
	"cmp"
	"reflect"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// taskOf returns the task that the SDK would have sent as spec.
func taskOf(spec *v1.TaskSpec) switchyard.Task {
	task := switchyard.Task{
		ID: spec.GetId(), Kind: spec.GetKind(), Payload: spec.GetPayload(), Headers: spec.GetHeaders(),
		Delay: spec.GetDelay().AsDuration(), TTL: spec.GetTimeToLive().AsDuration(),
		MaxAttempts: int(spec.GetMaxAttempts()), Retry: retryOf(spec.GetRetry()), LeaseTime: spec.GetLeaseTime().AsDuration(),
		Priority: int(spec.GetPriority()), FairnessKey: spec.GetFairnessKey(), FairnessWeight: float64(spec.GetFairnessWeight()),
		Key: spec.GetKey(), Unique: uniqueOf(spec.GetUnique()),
		BatchSize: int(spec.GetBatchSize()), Batch: refOf(spec.GetBatch()), IgnoreFailedDependencies: spec.GetIgnoreFailedDependencies(),
		JSON:    spec.GetJsonBytes() || spec.GetPayloadFormat() == v1.PayloadFormat_PAYLOAD_FORMAT_JSON,
		Timeout: spec.GetTimeout().AsDuration(), KeepResult: spec.GetKeepResult().AsDuration(),
	}
	if keep := spec.GetKeepCompleted(); keep != nil {
		task.KeepCompleted = cmp.Or(keep.AsDuration(), switchyard.DoNotKeep)
	}
	task.ChildrenInherit = spec.GetChildrenInherit()
	task.Cost = spec.GetCost()
	if h := spec.GetOnFailure(); h != nil {
		task.OnFailure = &switchyard.FailureHandler{Kind: h.GetKind(), Queue: h.GetQueue(), MaxAttempts: int(h.GetMaxAttempts()), OnCancel: h.GetOnCancel(),
			Retry: retryOf(h.GetRetry()), Timeout: h.GetTimeout().AsDuration(), LeaseTime: h.GetLeaseTime().AsDuration()}
	}
	if spec.GetRunAt() != nil {
		task.RunAt = spec.GetRunAt().AsTime()
	}
	for _, ref := range spec.GetAfter() {
		task.After = append(task.After, refOf(ref))
	}
	return task
}

func refOf(r *v1.TaskRef) switchyard.TaskRef {
	return switchyard.TaskRef{ID: r.GetId(), Queue: r.GetQueue(), Key: r.GetKey()}
}

func retryOf(p *v1.RetryPolicy) *switchyard.RetryPolicy {
	if p == nil {
		return nil
	}
	retry := &switchyard.RetryPolicy{
		InitialBackoff: p.GetInitialBackoff().AsDuration(), MaxBackoff: p.GetMaxBackoff().AsDuration(),
		Multiplier: p.GetMultiplier(), NoBackoff: p.GetNoBackoff(),
	}
	if p.Jitter != nil {
		retry.Jitter = cmp.Or(p.GetJitter(), switchyard.NoJitter)
	}
	return retry
}

func uniqueOf(u *v1.Unique) switchyard.Unique {
	switch value := u.GetValue(); {
	case u == nil:
		return switchyard.Unique{}
	case u.GetMode() == v1.Unique_MODE_REPLACE:
		return switchyard.Replace(value)
	case u.GetMode() == v1.Unique_MODE_DEBOUNCE:
		return switchyard.Debounce(value, u.GetDebounce().AsDuration(), u.GetMaxDelay().AsDuration())
	case u.GetMode() == v1.Unique_MODE_RUN_AGAIN:
		return switchyard.RunAgain(value)
	case u.GetUntilStarted():
		return switchyard.KeepFirstUntilStarted(value)
	case u.GetWindow() != nil:
		return switchyard.KeepFirstFor(value, u.GetWindow().AsDuration())
	default:
		return switchyard.KeepFirst(value)
	}
}

// specOf returns the message that is all there is to a Unique. reflect.DeepEqual cannot compare two of them, because a
// message changes when it is encoded.
func specOf(u switchyard.Unique) *v1.Unique {
	return (*v1.Unique)(reflect.ValueOf(u).FieldByName("spec").UnsafePointer())
}
