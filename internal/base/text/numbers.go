package text

import (
	"fmt"
	"strconv"
	"time"
	"unicode"
	"unicode/utf8"
)

// Integer is a type that things are counted in.
type Integer interface{ ~int | ~int32 | ~int64 }

// Count formats a number with separators: "1,234,567".
func Count[N Integer](n N) string {
	s := strconv.FormatInt(int64(n), 10)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Plural formats a number with a regular noun: "1 task", "1,200 tasks".
func Plural[N Integer](n N, noun string) string { return Counted(n, noun, noun+"s") }

// Counted formats a number with the words that agree with it: "1 task is", "2 tasks are".
func Counted[N Integer](n N, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return Count(n) + " " + many
}

// PerSecond formats a rate with three significant digits, or as a whole number from 100 on: "0.552/s", "1,200/s".
func PerSecond(rate float64) string {
	if rate >= 100 {
		return Count(int64(rate+0.5)) + "/s"
	}
	return strconv.FormatFloat(rate, 'g', 3, 64) + "/s"
}

// Duration formats a measured duration with three to five digits: "510.09ms", "1.25s", "2m22s".
func Duration(d time.Duration) string {
	switch {
	case d >= time.Minute:
		return d.Round(time.Second).String()
	case d >= time.Second:
		return d.Round(10 * time.Millisecond).String()
	case d >= time.Millisecond:
		return d.Round(10 * time.Microsecond).String()
	}
	return d.Round(100 * time.Nanosecond).String()
}

// Age formats a duration with its two largest units, so that it fits in a column: "42s", "3m08s", "2d04h".
func Age(d time.Duration) string {
	switch s := int64(d / time.Second); {
	case s < 60:
		return fmt.Sprintf("%ds", s)
	case s < 3600:
		return fmt.Sprintf("%dm%02ds", s/60, s%60)
	case s < 48*3600:
		return fmt.Sprintf("%dh%02dm", s/3600, s/60%60)
	default:
		return fmt.Sprintf("%dd%02dh", s/86400, s/3600%24)
	}
}

// Capital returns s with its first letter in upper case.
func Capital(s string) string {
	r, size := utf8.DecodeRuneInString(s)
	if r == utf8.RuneError {
		return s
	}
	return string(unicode.ToUpper(r)) + s[size:]
}
