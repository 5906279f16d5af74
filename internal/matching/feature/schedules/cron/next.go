package cron

import (
	"math"
	"time"
)

// Times in this file are seconds. A wall time is what a clock shows, counted as if that clock were in UTC.
const (
	day = 24 * 3600
	// never leaves room to add and subtract offsets.
	never = math.MaxInt64 / 2
	// searchYears covers the rarest dates: the fifth Monday of February can be 40 years away.
	searchYears = 41
	everyHour   = set(1<<24 - 1)
)

// Next returns the first fire time after at, by the clocks of at's location, or the zero time if there is none.
//
// A time that the clocks skip fires when it would have come without the change: 2:30 becomes 3:30. If the line has
// that time too, the second fire follows a second later, unless it fires in every hour. A time that they
// repeat fires the first time, and again if it is part of a rhythm.
func (l *Line) Next(at time.Time) time.Time {
	zone, after := at.Location(), at.Unix()
	// Each round covers a period in which the zone has one offset.
	for {
		start, end, before, offset := period(after+1, zone)
		next := func(after, offset int64, hours set) int64 { return l.nextWall(after+offset, hours) - offset }
		// Until then the clocks show times that they have shown before, or would have shown the ones that they skip.
		settled := start + max(before-offset, offset-before)
		first := next(after, offset, l.hours)
		if first+offset == never {
			return time.Time{}
		}
		if after < settled && offset > before {
			if after >= start && l.hours != everyHour && next(after-1, before, l.hours) == after && next(after-1, offset, l.hours) == after {
				return time.Unix(after+1, 0).In(zone)
			}
			if skipped := next(after, before, l.hours); skipped < settled {
				first = min(first, skipped)
			}
		} else if first < settled {
			if first = next(after, offset, l.rhythmicHours()); first >= settled {
				first = next(settled-1, offset, l.hours)
			}
		}
		if first < end {
			return time.Unix(first, 0).In(zone)
		}
		after = end - 1
	}
}

// period returns a span around at in which a zone keeps its offset, with the offsets before and during it.
func period(at int64, zone *time.Location) (start, end, before, offset int64) {
	offsetAt := func(at int64) int64 {
		_, offset := time.Unix(at, 0).In(zone).Zone()
		return int64(offset)
	}
	from, until := time.Unix(at, 0).In(zone).ZoneBounds()
	// Where a zone follows a rule, Go ends the last period of a leap year a day early, and so perhaps before at.
	if end = max(until.Unix(), at+1); until.IsZero() {
		end = never
	} else if until.Unix() <= at {
		end = at + 3600
	}
	return from.Unix(), end, offsetAt(from.Unix() - 1), offsetAt(at)
}

// rhythmicHours returns the hours in which the line names a pace, not times of day: it fires at least every 30 minutes,
// or in three hours in a row.
func (l *Line) rhythmicHours() set {
	longest := 0
	for m := l.minutes.from(0); m < 60; m = l.minutes.from(m + 1) {
		next := l.minutes.from(m + 1)
		if next >= 60 {
			next = 60 + l.minutes.from(0)
		}
		longest = max(longest, next-m)
	}
	if longest <= 30 {
		return l.hours
	}
	turn := func(s set, n int) set { return (s<<n | s>>(24-n)) & everyHour }
	thirds := l.hours & turn(l.hours, 1) & turn(l.hours, 2)
	return thirds | turn(thirds, 23) | turn(thirds, 22)
}

// nextWall returns the first wall time after the given one that matches the line in one of hours, or never.
func (l *Line) nextWall(after int64, hours set) int64 {
	t := time.Unix(after+1, 0).UTC()
	year, month, date := t.Date()
	h, m, s := t.Clock()
	clock := l.nextClock(h, m, s, hours)
	for limit := year + searchYears; year <= limit && hours != 0; {
		if l.months.has(int(month)) {
			last := time.Date(year, month+1, 0, 0, 0, 0, 0, time.UTC)
			days, weekday := last.Day(), int(last.Weekday())
			for ; date <= days; date++ {
				if clock < day && l.matchesDate(date, days, (weekday+35+date-days)%7) {
					return last.Unix() + int64((date-days)*day+clock)
				}
				clock = l.nextClock(0, 0, 0, hours)
			}
		}
		if month, date, clock = month%12+1, 1, l.nextClock(0, 0, 0, hours); month == time.January {
			year++
		}
	}
	return never
}

// nextClock returns the first matching second of a day from h:m:s on. If there is none, that is beyond the day.
func (l *Line) nextClock(h, m, s int, hours set) int {
	switch {
	case hours.has(h) && l.minutes.has(m) && l.seconds.from(s) < 60:
		return h*3600 + m*60 + l.seconds.from(s)
	case hours.has(h) && l.minutes.from(m+1) < 60:
		return h*3600 + l.minutes.from(m+1)*60 + l.seconds.from(0)
	}
	return hours.from(h+1)*3600 + l.minutes.from(0)*60 + l.seconds.from(0)
}

// matchesDate judges a date of a month that has so many days.
func (l *Line) matchesDate(date, days, weekday int) bool {
	byDay := l.days.has(date) || l.beforeLast.has(days-date) || l.nearest != 0 && l.isNearest(date, days, time.Weekday(weekday))
	nth := l.nth[weekday]
	byWeekday := l.weekdays.has(weekday) || nth.has((date+6)/7) || nth.has(0) && date+7 > days
	if l.bothDays {
		return byDay && byWeekday
	}
	return byDay || byWeekday
}

// isNearest reports whether a date is the working day that is nearest, within its month, to a day marked with "W".
func (l *Line) isNearest(date, days int, weekday time.Weekday) bool {
	marked := func(d int) bool { return d >= 1 && d <= days && l.nearest.has(d) || d == days && l.nearest.has(0) }
	switch weekday {
	case time.Saturday, time.Sunday:
		return false
	case time.Friday:
		return marked(date) || marked(date+1) || date+2 == days && marked(days)
	case time.Monday:
		return marked(date) || marked(date-1) || date == 3 && marked(1)
	}
	return marked(date)
}
