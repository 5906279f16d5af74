package api

// The headers of a task that a schedule has added.
const (
	// HeaderSchedule has the name of the schedule.
	HeaderSchedule = "switchyard-schedule"
	// HeaderFireTime has the time for which the task was due, without jitter, in RFC 3339.
	HeaderFireTime = "switchyard-fire-time"
)

// DefaultNextFires is how many of its next fire times a schedule is returned with. In lists it has one.
const DefaultNextFires = 5
