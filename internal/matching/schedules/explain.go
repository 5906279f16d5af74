package schedules

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/text"
)

// Doubt is a reason to think that a spec does not do what its author wants. It is refused, except in a schedule that has
// it already: a program that puts its schedules when it starts must still start after an upgrade.
type Doubt struct {
	Field, Text string
	// settings are those that cause it.
	settings *v1.ScheduleSpec
}

// IsIn reports whether a spec, which may be nil, has the same doubt because of the same settings.
func (d Doubt) IsIn(spec *v1.ScheduleSpec) bool {
	return slices.ContainsFunc(Doubts(spec), func(o Doubt) bool { return o.Field == d.Field && proto.Equal(o.settings, d.settings) })
}

// Doubts returns what is ambiguous or contradictory in a spec.
func Doubts(spec *v1.ScheduleSpec) (all []Doubt) {
	t, err := timesOf(spec, 0)
	if err != nil {
		return nil
	}
	doubt := func(field string, settings *v1.ScheduleSpec, format string, args ...any) {
		all = append(all, Doubt{field, fmt.Sprintf(format, args...), settings})
	}
	if t.cron != nil && t.cron.Doubt != nil {
		doubt("cron", &v1.ScheduleSpec{Cron: spec.Cron}, "cron %.100q is ambiguous: %v", spec.Cron, t.cron.Doubt)
	}
	if spec.StartAt != nil && spec.EndAt != nil && t.after(t.start-1) == rows.Never {
		doubt("end_at", timing(spec), "the schedule has no fire time between start_at and end_at")
	}
	if spec.Missed == v1.ScheduleSpec_MISSED_ALL && spec.Overlap > v1.ScheduleSpec_OVERLAP_ALLOW {
		doubt("missed", &v1.ScheduleSpec{Overlap: spec.Overlap}, `missed "all" adds the missed tasks at once, so overlap would skip or cancel all but one; `+
			"to run them one at a time, give the task a key in an ordered queue instead")
	}
	u := spec.GetTask().GetUnique()
	if u != nil && spec.Missed == v1.ScheduleSpec_MISSED_ALL {
		doubt("missed", &v1.ScheduleSpec{Task: &v1.TaskSpec{Unique: u}}, `missed "all" adds the missed tasks at once, so their unique value would merge them into one; `+
			"to run them one at a time, give the task a key in an ordered queue instead")
	}
	if u.GetWindow() == nil && u.GetDebounce() == nil {
		return all
	}
	gap, ttl := time.Duration(t.every), spec.Task.TimeToLive
	if t.cron != nil {
		gap = t.cron.ShortestGap()
	}
	// With jitter, a late fire can be followed by an early one.
	gap -= min(spec.Jitter.AsDuration(), gap)
	settings := &v1.ScheduleSpec{Cron: spec.Cron, Every: spec.Every, Jitter: spec.Jitter, Task: &v1.TaskSpec{Unique: u, TimeToLive: ttl}}
	switch window, quiet := u.Window.AsDuration(), u.Debounce.AsDuration(); {
	case window > 0 && window >= gap:
		doubt("task", settings, "the task's unique window of %v would swallow fires that can be %v apart; shorten it or the jitter, or fire less often", window, gap)
	case quiet > 0 && quiet >= gap && u.MaxDelay == nil:
		doubt("task", settings, "fires that are %v apart keep putting off a task with a debounce of %v; shorten that, or set its max_delay", gap, quiet)
	case ttl != nil && ttl.AsDuration() <= min(quiet, cmp.Or(u.MaxDelay.AsDuration(), quiet)):
		doubt("task", settings, "the task's time to live of %v ends before its debounce of %v lets it start", ttl.AsDuration(), quiet)
	}
	return all
}

// Explain sets the description and the warnings of a schedule, which may be nil.
func Explain(s *v1.Schedule) {
	t, err := timesOf(s.GetSpec(), 0)
	if err != nil {
		return
	}
	if s.Description, s.Warnings = intervalWords(time.Duration(t.every)), nil; t.cron != nil {
		s.Description = t.cron.Words()
	}
	for _, d := range Doubts(s.Spec) {
		s.Warnings = append(s.Warnings, d.Text)
	}
}

// intervalWords returns "Every hour" or "Every 1 hour 30 minutes". It does not round.
func intervalWords(every time.Duration) string {
	if every%time.Second != 0 {
		return "Every " + every.String()
	}
	words, left := []string{"Every"}, every
	for i, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute, time.Second} {
		name := []string{"day", "hour", "minute", "second"}[i]
		if every == unit {
			return "Every " + name
		}
		if left >= unit {
			words, left = append(words, text.Plural(int64(left/unit), name)), left%unit
		}
	}
	return strings.Join(words, " ")
}
