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
	layout := time.TimeOnly
	if !today(t, now) {
		layout = "Mon " + layout
	}
	return timeElement(t, now, t.In(now.Location()).Format(layout))
}

// Day is like Clock, but always names the day: "today 02:28", "yesterday 22:41", "Wed 2 Dec 09:15".
func Day(t, now time.Time) template.HTML {
	t = t.In(now.Location())
	switch t.Format(time.DateOnly) {
	case now.Format(time.DateOnly):
		return timeElement(t, now, t.Format("today 15:04"))
	case now.AddDate(0, 0, -1).Format(time.DateOnly):
		return timeElement(t, now, t.Format("yesterday 15:04"))
	}
	return Clock(t, now)
}
