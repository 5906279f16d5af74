package warnings

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/autoscale/scaling"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Facts are what the rules need to know beyond the settings.
type Facts struct {
	// Retry, KeepCompleted and Partitions are the server's defaults.
	Retry         rows.RetryPolicy
	KeepCompleted time.Duration
	Partitions    int32
	// Scaled says that scaling has taken over the partitions. It has then set their number, if the user had not.
	Scaled bool
	// Changed has the paths of the settings that were changed last.
	Changed []string
	// Previous has their values before that change, which was SinceChange ago. It is nil for a new queue.
	Previous    *v1.QueueConfig
	SinceChange time.Duration
	// Namespace and Queue are for the commands that warnings suggest.
	Namespace, Queue string
}

// list collects warnings.
type list []*v1.SettingWarning

// add adds a warning whose text continues the path of its setting.
func (l *list) add(path, format string, args ...any) {
	*l = append(*l, &v1.SettingWarning{Path: path, Text: path + " " + fmt.Sprintf(format, args...)})
}

// Texts returns the texts of warnings.
func Texts(warnings []*v1.SettingWarning) (texts []string) {
	for _, w := range warnings {
		texts = append(texts, w.Text)
	}
	return texts
}

// OfQueue returns the warnings about the settings of a queue, which may be nil.
func OfQueue(c *v1.QueueConfig, facts Facts) []*v1.SettingWarning {
	if c == nil {
		return nil
	}
	var l list
	l.retry("", c.MaxAttempts, c.Retry, &facts.Retry)
	l.lease("", c.LeaseTime, c.Timeout)
	l.rates(c)
	l.keys(c)
	l.retention(c, facts)
	l.shortened(c, facts)
	l.scaling(c)
	l.partitions(c, facts)
	l.backlogCap(c, facts)
	return l
}

func (l *list) rates(c *v1.QueueConfig) {
	if c.GetRateBurst() > 0 && c.RateLimit == nil {
		l.add("rate_burst", "has no effect without rate_limit")
	}
	// A limit of 0 is a stop, which is usually lifted again.
	if limit := c.GetRateLimit(); limit > 0 && c.GetKeyRateLimit() > limit {
		l.add("key_rate_limit", "is above the queue's rate_limit of %.4g per second, so it limits only fairness keys with a weight below 1", limit)
	}
	above := slices.IndexFunc(c.FairnessKeys, func(k *v1.FairnessKey) bool { return k.GetRateLimit() > c.GetRateLimit() })
	if c.GetRateLimit() > 0 && above >= 0 {
		l.add("fairness_keys", "has a rate_limit for %q that has no effect above the queue's %.4g per second", c.FairnessKeys[above].GetKey(), c.GetRateLimit())
	}
	idle := slices.IndexFunc(c.FairnessKeys, func(k *v1.FairnessKey) bool { return k.GetWeight() == 0 && k.RateLimit == nil })
	if idle >= 0 {
		l.add("fairness_keys", "has no effect on %q, which has neither a weight nor a rate_limit", c.FairnessKeys[idle].GetKey())
	}
}

func (l *list) keys(c *v1.QueueConfig) {
	const oneAtATime = "an ordered queue runs one task of each key at a time"
	switch limit := c.GetConcurrency(); {
	case c.Ordered && c.GetKeyConcurrency() > 1:
		l.add("key_concurrency", "has no effect above 1, because %s", oneAtATime)
	case limit > 0 && c.GetKeyConcurrency() > limit:
		l.add("key_concurrency", "has no effect above the queue's concurrency of %d", limit)
	}
	above := slices.IndexFunc(c.KeyOverrides, func(o *v1.KeyOverride) bool { return o.GetConcurrency() > 1 })
	if c.Ordered && above >= 0 {
		l.add("key_overrides", "has no effect above 1, as for %q, because %s", c.KeyOverrides[above].GetKey(), oneAtATime)
	}
	above = slices.IndexFunc(c.KeyOverrides, func(o *v1.KeyOverride) bool { return o.GetConcurrency() > c.GetConcurrency() })
	if !c.Ordered && c.GetConcurrency() > 0 && above >= 0 {
		l.add("key_overrides", "has no effect above the queue's concurrency of %d, as for %q", c.GetConcurrency(), c.KeyOverrides[above].GetKey())
	}
}

func (l *list) retention(c *v1.QueueConfig, facts Facts) {
	if c.DropOldest && c.MaxLength == 0 {
		l.add("drop_oldest", "has no effect without max_length")
	}
	keep, _ := retentions(c, facts)
	if c.KeepCompletedBytes > 0 && keep == 0 {
		l.add("keep_completed_bytes", "has no effect while keep_completed is 0, except on tasks that set their own")
	}
	const shadowed = "has no effect with a dead_letter_queue; set limit_dead_runs for the dead tasks that cannot move there"
	moves := c.DeadLetterQueue != ""
	if moves && !c.GetLimitDeadRuns() && c.DeadMaxAge != nil {
		l.add("dead_max_age", shadowed)
	}
	if moves && !c.GetLimitDeadRuns() && c.DeadMaxCount > 0 {
		l.add("dead_max_count", shadowed)
	}
	switch {
	case !c.GetLimitDeadRuns():
	case !moves:
		l.add("limit_dead_runs", "has no effect without dead_letter_queue")
	case c.DeadMaxAge == nil && c.DeadMaxCount == 0:
		l.add("limit_dead_runs", "has no effect without dead_max_age or dead_max_count")
	}
}

func (l *list) scaling(c *v1.QueueConfig) {
	s := c.Scaling
	if s == nil {
		return
	}
	each := func(why string, set map[string]bool) {
		for _, name := range []string{"min_partitions", "max_partitions", "fixed_partitions", "up", "down", "backlog_base", "backlog_reset"} {
			if set[name] {
				l.add("scaling."+name, "has no effect %s", why)
			}
		}
	}
	set := map[string]bool{"up": len(s.Up) > 0, "down": len(s.Down) > 0, "backlog_base": s.BacklogBase > 0, "backlog_reset": s.BacklogReset > 0}
	off := s.Mode != v1.QueueScaling_MODE_ON && s.Mode != v1.QueueScaling_MODE_SHADOW
	if off || s.FixedPartitions > 0 {
		set["min_partitions"] = s.MinPartitions > 0
		set["max_partitions"] = s.MaxPartitions > 0
	}
	bounds := scalingBounds(s)
	switch {
	case off:
		set["fixed_partitions"] = s.FixedPartitions > 0 && s.BacklogCap == 0
		each("while scaling is off", set)
	case s.FixedPartitions > 0:
		each("with scaling.fixed_partitions", set)
	case bounds.Min == bounds.Max:
		each("while the least and the most partitions are the same", set)
	case len(s.Up) > 0 && len(s.Down) == 0:
		l.add("scaling.up", "also turns off the default of scaling.down, so a lower rate removes no partitions; set both")
	case len(s.Down) > 0 && len(s.Up) == 0:
		l.add("scaling.down", "also turns off the default of scaling.up, so a higher rate adds no partitions; set both")
	}
}

func (l *list) backlogCap(c *v1.QueueConfig, facts Facts) {
	s := c.Scaling
	byUser := !facts.Scaled || slices.Contains(facts.Changed, "partitions")
	switch {
	case s.GetBacklogCap() == 0 || s.Mode == v1.QueueScaling_MODE_ON:
	case s.Mode == v1.QueueScaling_MODE_SHADOW:
		l.add("scaling.backlog_cap", "has no effect in shadow mode; it works with scaling on or off")
	case cmp.Or(s.FixedPartitions, c.Partitions, facts.Partitions) == 1:
		l.add("scaling.backlog_cap", "has no effect with a single partition")
	case s.FixedPartitions > 0 && c.Partitions > 0 && c.Partitions != s.FixedPartitions && byUser:
		l.add("partitions", "has no effect with scaling.fixed_partitions and scaling.backlog_cap")
	}
}

func (l *list) partitions(c *v1.QueueConfig, facts Facts) {
	s := c.Scaling
	if s.GetMode() != v1.QueueScaling_MODE_ON || c.Partitions == 0 {
		return
	}
	switch bounds := scalingBounds(s); {
	case facts.Scaled:
		if slices.Contains(facts.Changed, "partitions") && !slices.Contains(facts.Changed, "scaling.mode") {
			l.add("partitions", "has no effect until scaling is turned off; set scaling.min_partitions or scaling.fixed_partitions")
		}
	case s.FixedPartitions > 0 && c.Partitions != s.FixedPartitions:
		l.add("partitions", "has no effect with scaling.fixed_partitions, until scaling is turned off")
	case s.FixedPartitions == 0 && (c.Partitions < bounds.Min || c.Partitions > bounds.Max):
		l.add("partitions", "has no effect until scaling is turned off, because that keeps them between %d and %d", bounds.Min, bounds.Max)
	}
}

func scalingBounds(s *v1.QueueScaling) scaling.Settings {
	return scaling.Settings{Min: s.MinPartitions, Max: s.MaxPartitions}.WithDefaults()
}
