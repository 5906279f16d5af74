package input

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var (
	// A time is a date, then perhaps a time of day, then perhaps a zone. Letters are in upper case by now.
	timeParts = regexp.MustCompile(`^(\d{4}[-/.]\d\d?[-/.]\d\d?|\d{8}|\d\d? [A-Z]+ \d{4}|[A-Z]+ \d\d?,? \d{4})` +
		`(?:(?:T|,? )(\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?(?: ?[AP]M)?|\d\d? ?[AP]M|\d{4}(?:\d\d)?))? ?(.*)$`)
	weekdayFirst = regexp.MustCompile(`^(MON|TUE|WED|THU|FRI|SAT|SUN)[A-Z]*,? `)
	// date, ctime and git put the year after the time of day, and the zone before or after the year.
	yearAfterClock = regexp.MustCompile(`^([A-Z]+ \d\d?|\d\d? [A-Z]+) (\d\d?:[\d:.]+(?: [AP]M)?)( \S+)? (\d{4})( \S+)?$`)
	unixSeconds    = regexp.MustCompile(`^@(\d{1,11})(?:\.(\d{1,9}))?$`)
	longNumber     = regexp.MustCompile(`^\d{9,}(?:\.\d+)?$`)
	yearLast       = regexp.MustCompile(`^\d\d?[-/.]\d\d?[-/.]\d\d`)
	// Go and JavaScript print the zone's name after its offset.
	zoneOffset = regexp.MustCompile(`^(?:UTC|GMT)?([+-])([01]?\d|2[0-3])(?::?([0-5]\d))?(?: [A-Z]+| \([A-Z ]+\))?$`)

	dateLayouts  = []string{"2006-1-2", "2006/1/2", "2006.1.2", "20060102", "2 Jan 2006", "2 January 2006", "Jan 2 2006", "January 2 2006"}
	clockLayouts = []string{"15:04:05", "15:04", "3:04:05PM", "3:04PM", "3PM", "150405", "1504"}
)

// Time reads a moment: "2030-01-02T15:04:05Z", "2030-01-02 15:04 +01:00", "2 Jan 2030 3pm UTC", or a date for its midnight.
// It also reads what date prints, a zone such as Europe/Berlin, and Unix seconds after an @.
// A text without a zone is in local. It is an error if local is nil, or if its clocks skip that time or show it twice.
func Time(text string, local *time.Location) (time.Time, error) {
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return at, nil
	}
	fail := func(cause string) (time.Time, error) {
		return time.Time{}, &Error{text, "a time such as 2030-01-02T15:04:05Z", cause}
	}
	if len(text) > maxValueBytes {
		return fail("")
	}
	s := strings.ToUpper(strings.Join(strings.Fields(text), " "))
	if m := unixSeconds.FindStringSubmatch(s); m != nil {
		seconds, _ := strconv.ParseInt(m[1], 10, 64)
		nanos, _ := strconv.ParseInt((m[2] + "000000000")[:9], 10, 64)
		return time.Unix(seconds, nanos).UTC(), nil
	}
	weekday := ""
	if m := weekdayFirst.FindStringSubmatch(s); m != nil {
		weekday, s = m[1], s[len(m[0]):]
	}
	// The date command prints the year last, so that is moved first. m has the date, the time of day and the zone.
	m := timeParts.FindStringSubmatch(yearAfterClock.ReplaceAllString(s, "$1 $4 $2$3$5"))
	switch {
	case longNumber.MatchString(s):
		return fail("digits alone could be a Unix timestamp in seconds or milliseconds, or a date: write Unix seconds after an @, as in @1893596645")
	case m == nil && yearLast.MatchString(s):
		return fail("the order of day and month is ambiguous: begin with the year")
	case m == nil:
		return fail("")
	}
	date, ok := parseAny(dateLayouts, strings.ReplaceAll(m[1], ",", ""))
	if !ok {
		return fail("there is no such date")
	}
	if actual := date.Weekday().String(); weekday != "" && !strings.EqualFold(weekday, actual[:3]) {
		return fail(date.Format("2 January 2006") + " is a " + actual + ": correct the date or the weekday")
	}
	clock, ok := parseAny(clockLayouts, strings.ReplaceAll(cmp.Or(m[2], "0:00"), " ", ""))
	if !ok {
		return fail("there is no such time of day")
	}
	// UTC only carries what the clock shows; the zone is applied below.
	wall := time.Date(date.Year(), date.Month(), date.Day(), clock.Hour(), clock.Minute(), clock.Second(), clock.Nanosecond(), time.UTC)

	switch zone, offset := m[3], zoneOffset.FindStringSubmatch(m[3]); {
	case zone == "Z", zone == "UTC", zone == "GMT":
		return wall, nil
	case offset != nil && m[2] != "": // after a date alone, "-09:00" may be a time of day
		hours, _ := strconv.Atoi(offset[1] + offset[2])
		minutes, _ := strconv.Atoi(offset[1] + cmp.Or(offset[3], "0"))
		return withOffset(wall, hours*3600+minutes*60), nil
	case placeName.MatchString(zone):
		var err error
		if local, err = Zone(zone); err != nil {
			return fail("there is no such time zone")
		}
	case zone != "" && m[2] == "":
		return fail("")
	case zone != "":
		return fail("write the zone as Z, UTC, an offset such as +01:00 or a place such as Europe/Berlin; abbreviations such as CST are ambiguous")
	case local == nil:
		return fail("it has no zone: add Z for UTC, or an offset such as +01:00")
	}
	// Around a change of the clocks, a zone shows a time twice or never. A date alone still has one beginning.
	switch at := showing(wall, local); {
	case len(at) == 1, len(at) == 2 && m[2] == "":
		return at[0], nil
	case len(at) == 2:
		return fail(fmt.Sprintf("the clocks show this time twice: add %s or %s", at[0].Format("-07:00"), at[1].Format("-07:00")))
	case m[2] == "": // The day begins when the clocks have jumped.
		_, jump := wall.Add(-day).In(local).ZoneBounds()
		return jump, nil
	}
	return fail("the clocks skip this time: choose another one, or add an offset")
}

func parseAny(layouts []string, s string) (time.Time, bool) {
	for _, layout := range layouts {
		if t, err := time.Parse(layout, s); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}

// withOffset returns the moment at which clocks that are so many seconds east of UTC show wall.
func withOffset(wall time.Time, east int) time.Time {
	return wall.Add(-time.Duration(east) * time.Second).In(time.FixedZone("", east))
}

// showing returns the moments at which the clocks of a zone show wall, in their order.
func showing(wall time.Time, zone *time.Location) (moments []time.Time) {
	for _, near := range []time.Duration{-day, day} {
		_, east := wall.Add(near).In(zone).Zone()
		at := withOffset(wall, east).In(zone)
		if _, actual := at.Zone(); actual == east && (moments == nil || !at.Equal(moments[0])) {
			moments = append(moments, at)
		}
	}
	return moments
}
