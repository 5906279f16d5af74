package warnings

import (
	"cmp"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// OfTask returns the warnings about the options of a task. retry is the policy of its queue, or nil if that is not known.
// Every add passes through here, so it allocates nothing for a task without warnings.
func OfTask(t *v1.TaskSpec, retry *rows.RetryPolicy) []*v1.SettingWarning {
	if t == nil {
		return nil
	}
	var l list
	l.retry("", t.MaxAttempts, t.Retry, retry)
	l.lease("", t.LeaseTime, t.Timeout)
	if h := t.OnFailure; h != nil {
		l.retry("on_failure.", h.MaxAttempts, h.Retry, nil)
		l.lease("on_failure.", h.LeaseTime, h.Timeout)
	}
	if t.IgnoreFailedDependencies && len(t.After) == 0 && t.BatchSize == 0 {
		l.add("ignore_failed_dependencies", "has no effect on a task that waits for no others")
	}
	if t.GetChildrenInherit() && t.Priority == 0 && t.FairnessKey == "" && t.FairnessWeight == 0 {
		l.add("children_inherit", "has no effect on a task without a priority or a fairness key")
	}
	return l
}

// retry checks a policy whose empty fields are those of base, which is nil if it is not known.
func (l *list) retry(prefix string, attempts int32, p *v1.RetryPolicy, base *rows.RetryPolicy) {
	shaped := p.GetMaxBackoff() != nil || p.GetMultiplier() != 0 || (p != nil && p.Jitter != nil)
	if !shaped && p.GetInitialBackoff() == nil {
		return
	}
	if attempts == 1 {
		l.add(prefix+"retry", "has no effect with a max_attempts of 1")
		return
	}
	if base == nil {
		base = &rows.RetryPolicy{}
	}
	initial := cmp.Or(p.InitialBackoff.AsDuration(), base.Initial)
	longest := cmp.Or(p.MaxBackoff.AsDuration(), base.Max)
	switch {
	case initial == rows.NoBackoff:
		l.add(prefix+"retry", "has no effect without an initial_backoff, because the queue has no_backoff")
	case p.InitialBackoff != nil && longest > 0 && initial > longest:
		l.add(prefix+"retry.initial_backoff", "is cut to %v; set a longer retry.max_backoff", longest)
	case p.Multiplier > 1 && longest > 0 && initial >= longest:
		l.add(prefix+"retry.multiplier", "has no effect, because the first delay is already the longest, %v", longest)
	case p.Multiplier == 1 && p.MaxBackoff != nil && initial > 0 && initial < longest:
		l.add(prefix+"retry.max_backoff", "has no effect, because a multiplier of 1 keeps the delay at %v", initial)
	}
}

func (l *list) lease(prefix string, lease, timeout *durationpb.Duration) {
	if lease != nil && timeout != nil && lease.AsDuration() > timeout.AsDuration() {
		l.add(prefix+"lease_time", "is cut to the timeout of %v, because no lease outlasts that", timeout.AsDuration())
	}
}
