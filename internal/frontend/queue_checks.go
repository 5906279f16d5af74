package frontend

import (
	"cmp"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// checkConfig checks a queue's configuration, which may be nil.
func (l *limits) checkConfig(c *v1.QueueConfig) error {
	if c == nil {
		return nil
	}
	if err := cmp.Or(checkFairness(c), checkConcurrency(c), l.checkQueueLimit(c), l.checkRetention(c), l.checkKeeping(c.Timeout, c.KeepResult, c.KeepCompleted), l.checkKeepBytes(c.KeepCompletedBytes)); err != nil {
		return err
	}
	if n := c.GetRateBurst(); n < 0 {
		return invalid(reason.InvalidRateLimit, "rate_burst", "rate_burst is %d; it must not be negative, and 0 means the tasks of one second", n)
	} else if err := Require(l.level, feature.RateBurst); n > 0 && err != nil {
		return err
	}
	return l.checkOptions(c.LeaseTime, c.MaxAttempts, c.Retry, c.TimeToLive)
}

// checkMask checks the paths of an update mask.
func checkMask(paths []string) error {
	for _, p := range paths {
		if (&fieldmaskpb.FieldMask{Paths: []string{p}}).IsValid(&v1.QueueConfig{}) {
			continue
		}
		fields := (&v1.QueueConfig{}).ProtoReflect().Descriptor().Fields()
		known := make([]string, fields.Len())
		for i := range known {
			known[i] = string(fields.Get(i).Name())
		}
		return invalid(reason.InvalidUpdateMask, "update_mask",
			"update_mask has the unknown path %q; use %s, or a field of one of these, such as retry.max_backoff", shorten(p), strings.Join(known, ", "))
	}
	return nil
}

// checkFairness checks a queue's rate limits and fairness keys.
func checkFairness(c *v1.QueueConfig) error {
	if err := checkRate("rate_limit", c.RateLimit); err != nil {
		return err
	}
	if err := checkRate("key_rate_limit", c.KeyRateLimit); err != nil {
		return err
	}
	if n := len(c.FairnessKeys); n > maxFairnessKeys {
		return tooLarge(reason.InvalidFairness, "fairness_keys", maxFairnessKeys, "the queue has settings for %d fairness keys, but at most %d are allowed", n, maxFairnessKeys)
	}
	seen := make(map[string]struct{}, len(c.FairnessKeys))
	for _, k := range c.FairnessKeys {
		if err := checkFairnessKey("fairness_keys.key", k.GetKey()); err != nil {
			return err
		}
		if _, twice := seen[k.GetKey()]; twice {
			return invalid(reason.InvalidFairness, "fairness_keys", "the fairness key %q is listed twice", k.GetKey())
		}
		seen[k.GetKey()] = struct{}{}
		if err := checkWeight("fairness_keys.weight", k.GetWeight()); err != nil {
			return err
		}
		if err := checkRate("fairness_keys.rate_limit", k.RateLimit); err != nil {
			return err
		}
	}
	return nil
}

// checkConcurrency checks the limits on leased tasks.
func checkConcurrency(c *v1.QueueConfig) error {
	const r = reason.InvalidConcurrency
	check := func(field string, n int32) error {
		if n < 0 {
			return invalid(r, field, "%s is %d; it must not be negative; leave it out for no limit", field, n)
		}
		return nil
	}
	if n := len(c.KeyOverrides); n > api.MaxKeyOverrides {
		return tooLarge(r, "key_overrides", api.MaxKeyOverrides, "the queue has overrides for %d keys, but at most %d are allowed", n, api.MaxKeyOverrides)
	}
	seen := make(map[string]bool, len(c.KeyOverrides))
	for _, o := range c.KeyOverrides {
		switch {
		case o.GetKey() == "":
			return invalid(reason.InvalidKey, "key_overrides.key", "an override has no key; only the queue's concurrency limits tasks without one")
		case seen[o.Key]:
			return invalid(r, "key_overrides", "the key %q is listed twice", o.Key)
		}
		seen[o.Key] = true
		if err := cmp.Or(checkKey("key_overrides.key", o.Key), check("key_overrides.concurrency", o.GetConcurrency())); err != nil {
			return err
		}
	}
	return cmp.Or(check("concurrency", c.GetConcurrency()), check("key_concurrency", c.GetKeyConcurrency()))
}

// checkRetention checks a queue's length limit and its settings for dead tasks.
func (l *limits) checkRetention(c *v1.QueueConfig) error {
	if !c.GetLimitDeadRuns() {
		c.LimitDeadRuns = nil
	} else if err := Require(l.level, feature.StepOperations); err != nil {
		return err
	}
	if c.DeadMaxAge != nil {
		if err := checkDuration(reason.InvalidDuration, "dead_max_age", c.DeadMaxAge, time.Millisecond, l.TimeToLive); err != nil {
			return err
		}
	}
	return cmp.Or(checkLimit("dead_max_count", c.DeadMaxCount), checkLimit("max_length", c.MaxLength),
		checkLimit("max_dependents", c.MaxDependents), l.checkOtherQueue("dead_letter_queue", c.DeadLetterQueue))
}

func checkLimit(field string, n int64) error {
	if n < 0 {
		return invalid(reason.InvalidLimit, field, "%s is %d; it must not be negative, and 0 means no limit", field, n)
	}
	return nil
}
