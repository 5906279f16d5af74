package api

// The headers of a task that a schedule has added.
const (
	// ScheduleHeader has the name of the schedule.
	ScheduleHeader = "switchyard-schedule"
	// FireTimeHeader has the time for which the task was due, without jitter, in RFC 3339.
	FireTimeHeader = "switchyard-fire-time"
)
