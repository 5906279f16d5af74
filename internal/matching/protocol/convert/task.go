package convert

import (
	"cmp"
	"maps"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// BodySize estimates the size of a task's stored form.
func BodySize(t *v1.TaskSpec) int {
	n := 52 + len(t.GetKind()) + len(t.GetPayload()) + len(t.GetFairnessKey())
	// Few tasks have options of their own, and the body stays in memory for as long as its task waits.
	if t.GetMaxAttempts() != 0 || t.GetLeaseTime() != nil || t.GetRetry() != nil {
		n += 56
	}
	if t.GetTimeout() != nil || t.GetKeepResult() != nil || t.GetKeepCompleted() != nil {
		n += 40
	}
	if constrained := len(t.GetKey()) + len(t.GetUnique().GetValue()); constrained > 0 || Waits(t) {
		n += 16 + constrained
	}
	if h := t.GetOnFailure(); h != nil {
		n += 24 + proto.Size(h)
	}
	for k, v := range t.GetHeaders() {
		n += 10 + len(k) + len(v)
	}
	for rate := range t.GetCost() {
		n += 16 + len(rate)
	}
	return n
}

// CreatedAt returns when the application added a task that arrives now.
func CreatedAt(s *v1.TaskSpec, now int64) int64 {
	if r := s.GetRelayed(); r != nil {
		return now - int64(r.GetAge().AsDuration())
	}
	return now
}

// Body makes the stored form of a task. ttl applies if the task has none of its own.
func Body(t *rows.Body, id routing.TaskID, now int64, ttl time.Duration, s *v1.TaskSpec) {
	t.ID, t.AddedAt, t.Kind, t.Payload, t.Format = id, now, s.GetKind(), s.GetPayload(), uint8(s.GetPayloadFormat())
	created := CreatedAt(s, now)
	if start := Start(s.GetRunAt(), s.GetDelay(), created); start > now {
		t.RunAt = start
	}
	if d := s.GetTimeToLive(); d != nil {
		ttl = d.AsDuration()
	}
	if ttl > 0 {
		t.ExpiresAt = created + int64(ttl)
	}
	if p := s.GetPriority(); p != 0 {
		t.Priority = uint8(min(max(p, 1), rows.MaxPriority))
	}
	t.FairKey = s.GetFairnessKey()
	if len(t.FairKey) > rows.MaxFairKey { // the frontend refuses it
		t.FairKey = t.FairKey[:rows.MaxFairKey]
	}
	if w := s.GetFairnessWeight(); w > 0 && w != 1 {
		t.Weight = max(w, rows.MinWeight)
	}
	if s.GetJsonBytes() {
		t.Format = rows.FormatJSONBytes
	}
	t.Extensions = t.Extensions.WithOptions(optionsOf(s))
	t.SetCost(s.GetCost())
	t.Constraints = constraintsOf(s)
	if h := s.GetOnFailure(); h != nil {
		encoded, _ := proto.Marshal(h) // The frontend has checked its strings.
		t.SetHandler(encoded)
	}
	if s.GetChildrenInherit() {
		t.Constraints = t.Constraints.With(rows.FlagInherit)
	}
	t.MaxAttempts = s.GetMaxAttempts()
	if d := s.GetLeaseTime(); d != nil {
		t.LeaseTime = int64(d.AsDuration())
	}
	if r := s.GetRetry(); r != nil {
		p := Retry(r)
		t.Retry = &p
	}
	for k, v := range s.GetHeaders() {
		t.Headers = append(t.Headers, rows.Header{Key: k, Value: v})
	}
}

// constraintsOf returns what connects a task with others, or nil for a plain task.
func constraintsOf(s *v1.TaskSpec) *rows.Constraints {
	key, value := s.GetKey(), s.GetUnique().GetValue()
	if key == "" && s.GetUnique() == nil && !Waits(s) {
		return nil
	}
	// The frontend refuses longer ones.
	t := &rows.Constraints{Key: key[:min(len(key), rows.MaxKey)], Unique: value[:min(len(value), rows.MaxKey)]}
	if Waits(s) {
		t.Flags = rows.FlagWaits
	}
	if r := Rule(s); r != nil {
		t.Flags |= r.Flags()
	}
	return t
}

// Retry converts a policy; what it leaves open stays zero, and jitter -1.
func Retry(r *v1.RetryPolicy) rows.RetryPolicy {
	p := rows.RetryPolicy{Multiplier: r.GetMultiplier(), Jitter: -1}
	if d := r.GetInitialBackoff(); d != nil {
		p.Initial = d.AsDuration()
	}
	if r.GetNoBackoff() {
		p.Initial = rows.NoBackoff
	}
	if d := r.GetMaxBackoff(); d != nil {
		p.Max = d.AsDuration()
	}
	if r.Jitter != nil {
		p.Jitter = r.GetJitter()
	}
	return p
}

// Describe sets the fields of a task that come from its body.
func Describe(b *rows.Body, t *v1.Task) {
	t.Kind, t.Payload, t.PayloadFormat, t.Headers = b.Kind, b.Payload, formatProto(b.Format), headerMap(b.Headers)
	t.Key, t.Unique, t.Sequence = b.Constraints.GetKey(), b.Constraints.GetUnique(), b.Constraints.GetSequence()
	t.Priority, t.FairnessKey, t.FairnessWeight = int32(cmp.Or(b.Priority, rows.DefaultPriority)), b.FairKey, cmp.Or(b.Weight, 1)
	t.MaxAttempts, t.UniqueReplaces = b.MaxAttempts, b.Constraints.Has(rows.FlagLatest)
	t.FailedTask = FailedRef(b)
	t.JsonBytes = jsonBytes(b.Format)
	if c := b.Constraints.GetCaller(); c != nil {
		t.Caller = &v1.TaskRef{Id: c.ID.String(), Queue: c.Queue, Key: c.Key}
	}
}

// Leased is like Describe for the fields that a worker gets.
func Leased(b *rows.Body, t *v1.LeasedTask) {
	t.Id, t.Kind, t.Payload, t.PayloadFormat, t.Headers = b.ID.String(), b.Kind, b.Payload, formatProto(b.Format), headerMap(b.Headers)
	t.Key, t.Sequence = b.Constraints.GetKey(), b.Constraints.GetSequence()
	t.Priority, t.FairnessKey = int32(cmp.Or(b.Priority, rows.DefaultPriority)), b.FairKey
	t.JsonBytes, t.After = jsonBytes(b.Format), ParentsProto(b)
	if b.HasUnlistedParents() || (t.After == nil && t.Headers[api.HeaderParentsLost] != "") {
		t.AfterIncomplete = new(true)
	}
}

// DescribeOwnSettings adds the settings that a task has instead of its queue's. For the policy, it reverses Retry.
func DescribeOwnSettings(b *rows.Body, t *v1.Task) {
	t.Timeout, t.KeepResult, t.KeepCompleted = optionsProto(b)
	t.LeaseTime = unlessZero(time.Duration(b.LeaseTime))
	t.OnFailure = handlerOf(b)
	t.ChildrenInherit = childrenInherit(b)
	t.Cost = b.Cost()
	if p := b.Retry; p != nil {
		t.Retry = &v1.RetryPolicy{InitialBackoff: unlessZero(p.Initial), MaxBackoff: unlessZero(p.Max), Multiplier: p.Multiplier, NoBackoff: p.Initial == rows.NoBackoff}
		if p.Jitter >= 0 {
			t.Retry.Jitter = &p.Jitter
		}
	}
}

// MovedSpec returns a task as another queue gets it. Its times and dependencies only had a meaning in the queue that
// it leaves. For its unique value, see ReturnUnique.
func MovedSpec(f *rows.Found, origin string, deadLetter bool) *v1.TaskSpec {
	b := &f.Body
	s := &v1.TaskSpec{
		Kind: b.Kind, Payload: b.Payload, PayloadFormat: formatProto(b.Format), Key: b.Constraints.GetKey(), Headers: map[string]string{},
		Priority: int32(b.Priority), FairnessKey: b.FairKey, FairnessWeight: b.Weight, MaxAttempts: b.MaxAttempts, OnFailure: handlerOf(b),
	}
	s.ChildrenInherit = childrenInherit(b)
	s.Cost = b.Cost()
	s.Timeout, s.KeepResult, s.KeepCompleted = optionsProto(b)
	if s.JsonBytes = b.Format == rows.FormatJSONBytes; s.JsonBytes {
		s.PayloadFormat = nil
	}
	maps.Copy(s.Headers, headerMap(b.Headers))
	// A task does not belong to a queue that has only kept it, as a dead letter or without trying it.
	letter := b.IsLetter()
	if kept := !deadLetter && (letter || !f.Failed()); !kept || s.Headers[api.HeaderOriginQueue] == "" || s.Headers[api.HeaderOriginID] == "" {
		s.Headers[api.HeaderOriginQueue], s.Headers[api.HeaderOriginID] = origin, f.ID.String()
	}
	noteUnique(s.Headers, f)
	noteParentsLost(s.Headers, b)
	if delete(s.Headers, api.HeaderDeadLetter); deadLetter {
		s.Headers[api.HeaderDeadLetter] = "true"
	}
	// A waiting dead letter keeps the record of its death.
	if f.State == rows.StoredDead || f.Failed() && !letter {
		s.Headers[api.HeaderAttempts] = strconv.Itoa(int(f.Attempt))
		// A long error may have been cut within a character.
		s.Headers[api.HeaderLastError] = strings.ToValidUTF8(f.LastError, "")
		if delete(s.Headers, api.HeaderErrorType); f.ErrorType != "" {
			s.Headers[api.HeaderErrorType] = f.ErrorType
		}
	}
	if b.LeaseTime != 0 {
		s.LeaseTime = durationpb.New(time.Duration(b.LeaseTime))
	}
	if r := b.Retry; r != nil && r.Initial == rows.NoBackoff {
		s.Retry = &v1.RetryPolicy{NoBackoff: true}
	} else if r != nil {
		s.Retry = &v1.RetryPolicy{InitialBackoff: durationpb.New(r.Initial), MaxBackoff: durationpb.New(r.Max), Multiplier: r.Multiplier, Jitter: &r.Jitter}
	}
	return s
}

func childrenInherit(b *rows.Body) *bool {
	if b.Constraints.Has(rows.FlagInherit) {
		return new(true)
	}
	return nil
}

func noteParentsLost(headers map[string]string, b *rows.Body) {
	if b.Constraints.Has(rows.FlagWaits) {
		headers[api.HeaderParentsLost] = "true"
	}
}

// Rule returns what an add does to a task with the same unique value, or nil if it has no such value.
func Rule(s *v1.TaskSpec) *unique.Rule {
	u := s.GetUnique()
	if u == nil {
		return nil
	}
	switch u.GetMode() {
	case v1.Unique_MODE_REPLACE:
		return &unique.Rule{Mode: unique.Replace}
	case v1.Unique_MODE_DEBOUNCE:
		return &unique.Rule{Mode: unique.Debounce, Quiet: u.GetDebounce().AsDuration(), MaxDelay: u.GetMaxDelay().AsDuration()}
	case v1.Unique_MODE_RUN_AGAIN:
		return &unique.Rule{Mode: unique.RunAgain}
	}
	return &unique.Rule{UntilStarted: u.GetUntilStarted(), Window: u.GetWindow().AsDuration()}
}

// Waits reports whether a task is a dependent.
func Waits(t *v1.TaskSpec) bool { return len(t.GetAfter()) > 0 || t.GetBatchSize() != 0 }

// Start returns the later of a time and the end of a delay, in unix nanoseconds, or 0 if neither is in the future.
func Start(at *timestamppb.Timestamp, delay *durationpb.Duration, now int64) (start int64) {
	// Far times do not fit into nanoseconds; the frontend refuses those to come.
	if at != nil && at.AsTime().After(time.Unix(0, now)) {
		start = at.AsTime().UnixNano()
	}
	if d := delay.AsDuration(); d > 0 {
		start = max(start, now+int64(d))
	}
	return start
}

// formatProto returns nil for plain bytes, the usual case.
func formatProto(f uint8) *v1.PayloadFormat {
	if f == 0 {
		return nil
	}
	if f == rows.FormatJSONBytes {
		return v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()
	}
	return v1.PayloadFormat(f).Enum()
}

// headerMap returns nil for a task without headers.
func headerMap(h []rows.Header) map[string]string {
	if len(h) == 0 {
		return nil
	}
	m := make(map[string]string, len(h))
	for _, h := range h {
		m[h.Key] = h.Value
	}
	return m
}
