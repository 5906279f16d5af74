package schedules

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// doubts says what is ambiguous or contradictory in a spec. None of it is a reason to refuse the spec: a program that puts
// its schedules when it starts must still start after an upgrade.
func doubts(spec *v1.ScheduleSpec) (all []string) {
	t, err := timesOf(spec, 0)
	if err != nil {
		return nil
	}
	doubt := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	if t.cron != nil && t.cron.Doubt != nil {
		doubt("cron %.100q is ambiguous: %v", spec.Cron, t.cron.Doubt)
	}
	if spec.StartAt != nil && spec.EndAt != nil && t.after(t.start-1) == rows.Never {
		doubt("the schedule has no fire time between start_at and end_at")
	}
	if spec.Every != nil && spec.Jitter.AsDuration() > spec.Every.AsDuration() {
		doubt("jitter is cut to the interval of %v, because no fire waits beyond the next", spec.Every.AsDuration())
	}
	if spec.Missed == v1.ScheduleSpec_MISSED_ALL && spec.Overlap > v1.ScheduleSpec_OVERLAP_ALLOW {
		doubt(`missed "all" adds the missed tasks at once, so overlap skips or cancels all but one; ` +
			"to run them one at a time, give the task a key in an ordered queue instead")
	}
	u := spec.GetTask().GetUnique()
	if u != nil && spec.Missed == v1.ScheduleSpec_MISSED_ALL {
		doubt(`missed "all" adds the missed tasks at once, so their unique value merges them into one; ` +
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
	switch window, quiet := u.Window.AsDuration(), u.Debounce.AsDuration(); {
	case window > 0 && window >= gap:
		doubt("the task's unique window of %v swallows fires that can be %v apart; shorten it or the jitter, or fire less often", window, gap)
	case quiet > 0 && quiet >= gap && u.MaxDelay == nil:
		doubt("fires that are %v apart keep putting off a task with a debounce of %v; shorten that, or set its max_delay", gap, quiet)
	case ttl != nil && ttl.AsDuration() <= min(quiet, cmp.Or(u.MaxDelay.AsDuration(), quiet)):
		doubt("the task's time to live of %v ends before its debounce of %v lets it start", ttl.AsDuration(), quiet)
	}
	return all
}

// Explain sets the description and the warnings of a schedule, which may be nil.
func Explain(s *v1.Schedule) {
	t, err := timesOf(s.GetSpec(), 0)
	if err != nil {
		return
	}
	s.Description = intervalWords(time.Duration(t.every))
	s.Warnings = Warnings(s.Spec)
	if t.cron != nil {
		s.Description = t.cron.Words()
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
