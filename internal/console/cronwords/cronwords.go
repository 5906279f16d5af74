package cronwords

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

var descriptors = map[string]string{
	"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0", "@monthly": "0 0 1 * *",
}

// Say returns a phrase such as "Every day at 02:30", or "" if it has none for the expression.
func Say(expression string) string {
	if long, ok := descriptors[expression]; ok {
		expression = long
	}
	f := strings.Fields(expression)
	if len(f) != 5 || f[3] != "*" {
		return ""
	}
	days, ok := sayDays(f[2], f[4])
	if !ok {
		return ""
	}
	minute, fixed := number(f[0], 59)
	switch {
	case f[0] == "*" && f[1] == "*":
		return "Every minute" + days
	case step(f[0], 60) > 0 && f[1] == "*":
		return fmt.Sprintf("Every %d minutes%s", step(f[0], 60), days)
	case !fixed:
		return ""
	case f[1] == "*":
		return fmt.Sprintf("Every hour at :%02d%s", minute, days)
	case step(f[1], 24) > 0:
		return fmt.Sprintf("Every %d hours at :%02d%s", step(f[1], 24), minute, days)
	}
	var times []string
	for text := range strings.SplitSeq(f[1], ",") {
		hour, ok := number(text, 23)
		if !ok || len(times) == 2 {
			return ""
		}
		times = append(times, fmt.Sprintf("%02d:%02d", hour, minute))
	}
	if days == "" {
		return "Every day at " + strings.Join(times, " and ")
	}
	return "At " + strings.Join(times, " and ") + days
}

func sayDays(ofMonth, ofWeek string) (string, bool) {
	if ofMonth != "*" {
		day, ok := number(ofMonth, 31)
		return fmt.Sprintf(" on day %d of the month", day), ok && ofWeek == "*"
	}
	switch strings.ToUpper(ofWeek) {
	case "*":
		return "", true
	case "1-5", "MON-FRI":
		return " on weekdays", true
	}
	day, ok := number(ofWeek, 7)
	return " on " + time.Weekday(day%7).String() + "s", ok
}

func number(text string, most int) (int, bool) {
	n, err := strconv.ParseUint(text, 10, 8)
	return int(n), err == nil && int(n) <= most
}

// step returns n for "*/n", or 0. A step that does not divide its cycle does not count, because its last gap is shorter.
func step(field string, cycle int) int {
	text, stepped := strings.CutPrefix(field, "*/")
	if n, ok := number(text, cycle); stepped && ok && n > 1 && cycle%n == 0 {
		return n
	}
	return 0
}
