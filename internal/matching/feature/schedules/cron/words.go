package cron

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Words says the line in English, such as "Every day at 02:30". It works from the values that match, not from the text,
// so that it shows what a line does even if that is not what it seems to say.
func (l *Line) Words() string {
	dates := l.dateWords()
	if l.seconds.len()*l.minutes.len()*l.hours.len() > 4 {
		return l.paceWords() + dates
	}
	var times []string
	for _, h := range l.hours.all() {
		for _, m := range l.minutes.all() {
			for _, s := range l.seconds.all() {
				times = append(times, strings.TrimSuffix(fmt.Sprintf("%02d:%02d:%02d", h, m, s), ":00"))
			}
		}
	}
	if !strings.HasPrefix(dates, " on") {
		return "Every day at " + join(times) + dates
	}
	return "At " + join(times) + dates
}

func (l *Line) paceWords() string {
	var hours string
	if l.hours.len() < 24 {
		hours = " " + join(runs(l.hours, 1, nil, func(a, b int) string { return fmt.Sprintf("from %02d:00 to %02d:59", a, b) }))
	}
	minutes := numbered("minute", l.minutes)
	switch seconds := every("second", l.seconds, 60); {
	case l.seconds == 1:
	case seconds == "" && l.minutes.len() == 60:
		return "Every minute at " + numbered("second", l.seconds) + hours
	case seconds == "":
		return "At " + numbered("second", l.seconds) + " of " + minutes + hours
	case l.minutes.len() == 60:
		return seconds + hours
	default:
		return seconds + " in " + minutes + hours
	}
	if pace := every("minute", l.minutes, 60); pace != "" {
		return pace + hours
	}
	if l.minutes.len() == 1 {
		minutes = fmt.Sprintf(":%02d", l.minutes.from(0))
	}
	if pace := every("hour", l.hours, 24); pace != "" {
		return pace + " at " + minutes
	}
	return "At " + minutes + " in " + numbered("hour", l.hours)
}

// every returns "Every 5 minutes" if a set divides its cycle evenly from 0, or else "".
func every(unit string, s set, cycle int) string {
	step := s.from(1)
	for n := range cycle {
		if cycle%step != 0 || s.has(n) != (n%step == 0) {
			return ""
		}
	}
	if step == 1 {
		return "Every " + unit
	}
	return fmt.Sprintf("Every %d %ss", step, unit)
}

func (l *Line) dateWords() (words string) {
	days, weekdays, allDays, allWeekdays := l.dayWords(), l.weekdayWords(), l.days.len() == 31, l.weekdays.len() == 7
	switch {
	case allDays && allWeekdays, !l.bothDays && (allDays || allWeekdays):
	case allDays || days == "":
		words = " on " + join(weekdays)
	case allWeekdays || weekdays == nil:
		words = " on " + days
	case l.bothDays:
		words = " on " + days + ", but only on " + join(weekdays)
	default:
		words = " on " + days + ", and also on " + join(weekdays)
	}
	if l.months.len() < 12 {
		words += " in " + join(named(l.months, func(m int) string { return time.Month(m).String() }))
	}
	return words
}

func (l *Line) dayWords() string {
	var items []string
	if l.days != 0 {
		items = append(items, numbered("day", l.days))
	}
	for _, n := range l.beforeLast.all() {
		if n == 0 {
			items = append(items, "the last day")
		} else {
			items = append(items, "the "+ordinal(n+1)+" last day")
		}
	}
	for _, n := range l.nearest.all() {
		if n == 0 {
			items = append(items, "the last weekday")
		} else {
			items = append(items, "the weekday nearest to day "+strconv.Itoa(n))
		}
	}
	if items == nil {
		return ""
	}
	return join(items) + " of the month"
}

func (l *Line) weekdayWords() []string {
	// The week begins on Monday here, so that a weekend is in one piece.
	items := named(l.weekdays&^1|l.weekdays&1<<7, func(d int) string { return time.Weekday(d%7).String() + "s" })
	if l.weekdays == 0b0111110 {
		items = []string{"weekdays"}
	}
	for d, nth := range l.nth {
		for _, n := range nth.all() {
			which := "last"
			if n > 0 {
				which = ordinal(n)
			}
			items = append(items, fmt.Sprintf("the %s %v of the month", which, time.Weekday(d)))
		}
	}
	return items
}

func ordinal(n int) string {
	if last := n % 10; last >= 1 && last <= 3 && n/10 != 1 {
		return strconv.Itoa(n) + [...]string{1: "st", "nd", "rd"}[last]
	}
	return strconv.Itoa(n) + "th"
}

// numbered returns "day 1" or "days 1 to 5 and 20".
func numbered(unit string, s set) string {
	if s.len() > 1 {
		unit += "s"
	}
	return unit + " " + join(named(s, strconv.Itoa))
}

func named(s set, name func(int) string) []string {
	return runs(s, 3, name, func(a, b int) string { return name(a) + " to " + name(b) })
}

// runs names the members of a set. At least so many in a row are named as a span.
func runs(s set, least int, one func(int) string, span func(a, b int) string) (items []string) {
	for a := s.from(0); a < 64; a = s.from(a + 1) {
		if end := (^s).from(a); end-a >= least {
			items, a = append(items, span(a, end-1)), end-1
		} else {
			items = append(items, one(a))
		}
	}
	return items
}

func join(items []string) string {
	if last := len(items) - 1; last > 0 {
		return strings.Join(items[:last], ", ") + " and " + items[last]
	}
	return strings.Join(items, "")
}
