package input

import (
	"math/big"
	"regexp"
	"strings"
	"time"
)

const day = 24 * time.Hour

var durationUnits = func() map[string]time.Duration {
	units := map[string]time.Duration{}
	for unit, names := range map[time.Duration]string{
		time.Nanosecond:  "ns nanosecond nanoseconds",
		time.Microsecond: "us µs μs microsecond microseconds",
		time.Millisecond: "ms msec msecs millisecond milliseconds",
		time.Second:      "s sec secs second seconds",
		time.Minute:      "m min mins minute minutes",
		time.Hour:        "h hr hrs hour hours",
		day:              "d day days",
		7 * day:          "w wk wks week weeks",
	} {
		for name := range strings.FieldsSeq(names) {
			units[name] = unit
		}
	}
	return units
}()

var (
	durationPart  = regexp.MustCompile(`^(\d+\.?\d*|\.\d+)[\s\pZ]*(\pL*),?[\s\pZ]*(?:and )?`)
	isoDuration   = regexp.MustCompile(`(?i)^P((?:[\d.,]+[YMWD])*)(?:T((?:[\d.,]+[HMS])+))?$`)
	clockDuration = regexp.MustCompile(`(?i)^(\d+ ?(?:d|days?),? )?(\d+):([0-5]\d):([0-5]\d(?:\.\d+)?)$`)
	calendarUnit  = regexp.MustCompile(`^(mos?|months?|y|yrs?|years?)$`)
	digitComma    = regexp.MustCompile(`\d,\d`)
)

// Duration reads a length of time: "1h30m", "1d", "1 h 30 min", "2 weeks", "PT5M", "01:30:00", "1 day, 2:03:04".
// A day has 24 hours. All that time.ParseDuration accepts keeps its value, so the result can be negative.
func Duration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	s, negative := strings.CutPrefix(strings.TrimSpace(text), "-")
	if !negative {
		s = strings.TrimPrefix(s, "+")
	}
	n, cause := nanoseconds(s)
	if m := clockDuration.FindStringSubmatch(s); negative && m != nil && m[1] != "" {
		// Python prints minus one hour as "-1 day, 23:00:00".
		n, cause = nil, "the minus could apply to the days or to all of it"
	}
	if n != nil && negative {
		n.Neg(n)
	}
	d, err := fit[int64](n, &Error{text, "a duration such as 30s, 1h30m or 7d", cause})
	return time.Duration(d), err
}

// nanoseconds returns nil and perhaps a cause if s is no duration.
func nanoseconds(s string) (sum *big.Int, cause string) {
	if len(s) > maxValueBytes {
		return nil, ""
	}
	if m := isoDuration.FindStringSubmatch(strings.ToLower(s)); m != nil {
		s = strings.ReplaceAll(m[1], "m", "mo") + m[2]
	}
	s = clockDuration.ReplaceAllString(s, "${1}${2}h${3}m${4}s")
	switch {
	case s == "0":
		return new(big.Int), ""
	case digitComma.MatchString(s):
		return nil, ambiguousComma
	case strings.Count(s, ":") == 1:
		return nil, "it could mean hours and minutes, or minutes and seconds"
	}
	sum = new(big.Int)
	for rest, previous := s, time.Duration(0); ; {
		m := durationPart.FindStringSubmatch(rest)
		if m == nil {
			return nil, ""
		}
		rest = rest[len(m[0]):]
		unit, known := durationUnits[strings.ToLower(m[2])]
		switch {
		case m[2] == "":
			return nil, "each number needs a unit"
		case m[2] == "M" && previous != time.Hour && !strings.HasSuffix(rest, "S"):
			return nil, "M could mean minutes or months: write min, or days"
		case calendarUnit.MatchString(strings.ToLower(m[2])):
			return nil, "months and years differ in length: write days"
		case !known:
			return nil, "the units are ms, s, m, h, d and w"
		}
		if sum.Add(sum, times(exact(m[1]), int64(unit))); rest == "" {
			return sum, ""
		}
		previous = unit
	}
}
