package errorgroup

import "time"

// The steps of the two histories of a group. HistorySteps of them are an hour and a day.
const (
	HistorySteps = 60
	HourStep     = time.Hour / HistorySteps
	DayStep      = 24 * time.Hour / HistorySteps
)

// History counts failures by their time.
type History struct {
	// Start is the start of the first step, in unix nanoseconds.
	Start int64
	Step  time.Duration
	Tasks [HistorySteps]int64
}

// historyUntil returns an empty history whose last step contains now. Steps begin at multiples of their length, so that
// a failure stays in the same step from one count to the next.
func historyUntil(now int64, step time.Duration) History {
	return History{Start: (now/int64(step) - HistorySteps + 1) * int64(step), Step: step}
}

func (h *History) add(at int64) {
	// Tasks keep failing while they are counted, and clocks differ, so a failure can be later than the last step.
	if at >= h.Start {
		h.Tasks[min((at-h.Start)/int64(h.Step), HistorySteps-1)]++
	}
}
