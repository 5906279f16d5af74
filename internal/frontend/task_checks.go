package frontend

import (
	"cmp"
	"maps"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// minBackoff is the shortest backoff of a retry policy.
const minBackoff = time.Millisecond

// maxMultiplier is the largest multiplier of a retry policy.
const maxMultiplier = 1000

// itemOverhead is what a task costs in a request beyond its own bytes.
const itemOverhead = 64

// checkTask checks one task and puts its id into lower case. It does not allocate
// for a valid task.
func (l *limits) checkTask(t *v1.TaskSpec) error {
	if t == nil {
		return invalid(reason.InvalidRequest, "tasks", "the task is missing")
	}
	if t.Id != "" { // the hot case by hand: a right id is not touched
		if ok, upper := parseID(t.Id); !ok || upper {
			if err := checkID("id", &t.Id); err != nil {
				return err
			}
		}
	}
	if len(t.Payload) > l.PayloadBytes {
		return tooLarge(reason.PayloadTooLarge, "payload", l.PayloadBytes,
			"the payload has %d bytes, but at most %d are allowed; "+envelope.OffloadAdvice, len(t.Payload), l.PayloadBytes)
	}
	if t.PayloadFormat != nil {
		if err := checkFormat(*t.PayloadFormat, t.Payload); err != nil {
			return err
		}
	}
	if t.JsonBytes {
		// The mark only informs, so it is no reason to refuse a task.
		t.JsonBytes = t.PayloadFormat == nil && l.level.Level() >= feature.ExtensibleRows && validJSON(t.Payload)
	}
	if t.Timeout != nil || t.KeepResult != nil || t.KeepCompleted != nil {
		if err := l.checkKeeping(t.Timeout, t.KeepResult, t.KeepCompleted); err != nil {
			return err
		}
	}
	if err := l.checkKind(t.Kind); err != nil {
		return err
	}
	if len(t.Headers) > 0 {
		// The server trusts the headers of a dead letter, so producers must not set the mark. Refusing the task instead
		// would break workers that forward their headers.
		if _, ok := t.Headers[api.HeaderDeadLetter]; ok {
			t.Headers = maps.Clone(t.Headers) // In one process, the map is the caller's.
			delete(t.Headers, api.HeaderDeadLetter)
		}
		if err := l.checkHeaders(t.Headers); err != nil {
			return err
		}
	}
	if err := l.checkStart(t.RunAt, t.Delay); err != nil {
		return err
	}
	if t.Priority != 0 || t.FairnessKey != "" || t.FairnessWeight != 0 {
		if err := checkShare(t); err != nil {
			return err
		}
	}
	if t.Journal != nil {
		return invalid(reason.InvalidRequest, "journal", "only the server can give a task a journal; see from_step of RerunTask")
	}
	if t.Relayed != nil {
		if err := l.checkRelayed(t.Relayed); err != nil {
			return err
		}
	}
	if t.GetChildrenInherit() {
		if err := Require(l.level, feature.ParallelWaits); err != nil {
			return err
		}
	}
	if len(t.Cost) > 0 {
		if err := cmp.Or(Require(l.level, feature.Limits), checkCost(t.Cost)); err != nil {
			return err
		}
	}
	if t.OnFailure != nil {
		if err := l.checkHandler(t.OnFailure); err != nil {
			return err
		}
	}
	if constrained(t) {
		if err := l.checkConstraints(t); err != nil {
			return err
		}
	}
	return l.checkOptions(t.LeaseTime, t.MaxAttempts, t.Retry, t.TimeToLive)
}

func (l *limits) checkRelayed(r *v1.Relayed) error {
	checkAge := func(field string, age *durationpb.Duration) error {
		if age == nil {
			return nil
		}
		return checkDuration(reason.InvalidDuration, field, age, 0, api.MaxRelayedAge)
	}
	return cmp.Or(Require(l.level, feature.RelayedTasks), checkAge("relayed.age", r.Age), checkAge("relayed.content_age", r.ContentAge))
}

// checkHandler checks a task's failure handler.
func (l *limits) checkHandler(h *v1.FailureHandler) error {
	err := cmp.Or(l.checkKind(h.Kind), l.checkOtherQueue("queue", h.Queue), l.checkKeeping(h.Timeout, nil, nil), l.checkOptions(h.LeaseTime, h.MaxAttempts, h.Retry, nil))
	if err == nil && !utf8.ValidString(h.Kind) {
		err = invalid(reason.InvalidKind, "kind", "the kind is not valid UTF-8")
	}
	if err != nil {
		err = invalid(reason.Of(err), "on_failure", "on_failure: %s", reason.From(err).Message())
	}
	if h.GetOnCancel() {
		err = cmp.Or(Require(l.level, feature.HandledFailures), err)
	}
	return cmp.Or(Require(l.level, feature.FailureHandlers), err)
}

// checkFormat checks that a payload matches its format. Otherwise an HTTP response could not encode it.
func checkFormat(f v1.PayloadFormat, payload []byte) error {
	switch f {
	case v1.PayloadFormat_PAYLOAD_FORMAT_UNSPECIFIED:
	case v1.PayloadFormat_PAYLOAD_FORMAT_TEXT:
		if !utf8.Valid(payload) {
			return invalid(reason.InvalidRequest, "payload", "the payload is not valid UTF-8; send it as bytes, not as text")
		}
	case v1.PayloadFormat_PAYLOAD_FORMAT_JSON:
		if !envelope.ValidJSON(payload) {
			return invalid(reason.InvalidRequest, "payload", "the payload is not valid JSON; send it as bytes or as text")
		}
	default:
		return invalidEnum(reason.InvalidRequest, "payload_format", f)
	}
	return nil
}

// maxFairnessKey is the longest fairness key in bytes, and maxFairnessKeys the maximum number of
// them in a queue's configuration.
const (
	maxFairnessKey  = 64
	maxFairnessKeys = api.MaxFairnessKeys
)

// maxRate is the highest rate limit, tasks per second, and maxWeight the highest weight.
const (
	maxRate   = 1e9
	maxWeight = 1e6
)

// checkShare checks a task's priority and fairness fields.
func checkShare(t *v1.TaskSpec) error {
	if t.Priority < 0 || t.Priority > 5 {
		return invalid(reason.InvalidPriority, "priority", "priority is %d; it must be between 1 and 5, or 0 for the default", t.Priority)
	}
	if err := checkFairnessKey("fairness_key", t.FairnessKey); err != nil {
		return err
	}
	return checkWeight("fairness_weight", float64(t.FairnessWeight))
}

func checkFairnessKey(field, key string) error {
	if len(key) > maxFairnessKey {
		return tooLarge(reason.InvalidFairness, field, maxFairnessKey, "%s has %d bytes, but at most %d are allowed", field, len(key), maxFairnessKey)
	}
	return nil
}

func checkWeight(field string, w float64) error {
	if !(w >= 0 && w <= maxWeight) { // NaN fails too
		return invalid(reason.InvalidFairness, field, "%s is %v; it must be between 0.001 and %.0f, or 0 for the default", field, w, maxWeight)
	}
	return nil
}

// checkRate checks a rate limit, which may be nil.
func checkRate(field string, rate *float64) error {
	if rate != nil && !(*rate >= 0 && *rate <= maxRate) {
		return invalid(reason.InvalidRateLimit, field, "%s is %v; it must be between 0 and %.0f tasks per second", field, *rate, maxRate)
	}
	return nil
}

// checkKind checks the name of a handler.
func (l *limits) checkKind(kind string) error {
	switch {
	case kind == "":
		return invalid(reason.InvalidKind, "kind", "the kind is empty; set it to the name of the task's handler")
	case len(kind) > l.KindBytes:
		return tooLarge(reason.InvalidKind, "kind", l.KindBytes, "the kind has %d bytes, but at most %d are allowed", len(kind), l.KindBytes)
	}
	for i := 0; i < len(kind); i++ {
		if charClass[kind[i]]&charControl != 0 {
			return invalid(reason.InvalidKind, "kind", "the kind %q contains a control character", kind)
		}
	}
	return nil
}

// checkHeaders checks the headers of one task.
func (l *limits) checkHeaders(headers map[string]string) error {
	if len(headers) > l.HeaderCount {
		return tooLarge(reason.InvalidHeader, "headers", l.HeaderCount,
			"the task has %d headers, but at most %d are allowed", len(headers), l.HeaderCount)
	}
	size := 0
	for name, value := range headers {
		if name == "" {
			return invalid(reason.InvalidHeader, "headers", "a header has no name")
		}
		for i := 0; i < len(name); i++ {
			if charClass[name[i]]&charControl != 0 {
				return invalid(reason.InvalidHeader, "headers", "the header name %q contains a control character", shorten(name))
			}
		}
		size += len(name) + len(value)
	}
	if size > l.HeaderBytes {
		return tooLarge(reason.InvalidHeader, "headers", l.HeaderBytes,
			"the headers have %d bytes, but at most %d are allowed", size, l.HeaderBytes)
	}
	return nil
}

// checkOptions checks the options that tasks and queues share.
func (l *limits) checkOptions(lease *durationpb.Duration, attempts int32, retry *v1.RetryPolicy, ttl *durationpb.Duration) error {
	if lease != nil {
		if err := l.checkLease("lease_time", lease); err != nil {
			return err
		}
	}
	if attempts < api.UnlimitedAttempts || int(attempts) > l.MaxAttempts {
		return tooLarge(reason.InvalidMaxAttempts, "max_attempts", l.MaxAttempts,
			"max_attempts is %d; it must be between 1 and %d, -1 for no limit, or 0 for the default", attempts, l.MaxAttempts)
	}
	if ttl != nil {
		if err := checkDuration(reason.InvalidDuration, "time_to_live", ttl, time.Millisecond, l.TimeToLive); err != nil {
			return err
		}
	}
	if retry != nil {
		return l.checkRetry(retry)
	}
	return nil
}

// checkRetry checks a retry policy.
func (l *limits) checkRetry(p *v1.RetryPolicy) error {
	if p.NoBackoff && (p.InitialBackoff != nil || p.MaxBackoff != nil || p.Multiplier != 0 || p.Jitter != nil) {
		return invalid(reason.InvalidRetryPolicy, "retry.no_backoff", "retry has no_backoff and also describes a backoff; set one of the two")
	}
	if p.InitialBackoff != nil {
		if err := checkDuration(reason.InvalidRetryPolicy, "retry.initial_backoff", p.InitialBackoff, minBackoff, l.Delay); err != nil {
			return err
		}
	}
	if p.MaxBackoff != nil {
		if err := checkDuration(reason.InvalidRetryPolicy, "retry.max_backoff", p.MaxBackoff, minBackoff, l.Delay); err != nil {
			return err
		}
		if p.InitialBackoff != nil && p.MaxBackoff.AsDuration() < p.InitialBackoff.AsDuration() {
			return invalid(reason.InvalidRetryPolicy, "retry.max_backoff", "retry.max_backoff (%v) is shorter than retry.initial_backoff (%v)",
				p.MaxBackoff.AsDuration(), p.InitialBackoff.AsDuration())
		}
	}
	if m := p.Multiplier; m != 0 && !(m >= 1 && m <= maxMultiplier) { // NaN fails too
		return invalid(reason.InvalidRetryPolicy, "retry.multiplier", "retry.multiplier is %v; it must be between 1 and %d", m, maxMultiplier)
	}
	if p.Jitter != nil && !(*p.Jitter >= 0 && *p.Jitter <= 1) {
		return invalid(reason.InvalidRetryPolicy, "retry.jitter", "retry.jitter is %v; it must be between 0 and 1", *p.Jitter)
	}
	return nil
}

// taskBytes estimates the size of a task in a request.
func taskBytes(t *v1.TaskSpec) int64 {
	n := int64(itemOverhead + len(t.Payload) + len(t.Kind) + len(t.FairnessKey) + len(t.OnFailure.GetKind()) + len(t.OnFailure.GetQueue()))
	if constrained(t) {
		n += int64(constraintsBytes(t))
	}
	for name, value := range t.Headers {
		n += int64(len(name) + len(value))
	}
	for rate := range t.Cost {
		n += int64(len(rate) + 8)
	}
	return n
}
