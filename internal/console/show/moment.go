package show

import (
	"html/template"
	"time"
)

// Moment is like Clock, but has the seconds within a day. It is for events that follow each other closely.
func Moment(t, now time.Time) template.HTML {
	if now.Sub(t).Abs() >= 24*time.Hour {
		return Clock(t, now)
	}
	return timeElement(t, now, t.In(now.Location()).Format(time.TimeOnly))
}
