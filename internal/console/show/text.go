package show

import (
	"fmt"
	"html/template"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// Text returns a text that somebody else has chosen, for one line. Control characters, bidirectional marks and invalid
// bytes become visible escapes, and the text cannot change the direction of what surrounds it.
func Text(s string) template.HTML {
	return template.HTML("<bdi>" + template.HTMLEscapeString(visible(s, false)) + "</bdi>")
}

// Lines is like Text, but keeps line breaks and tabs.
func Lines(s string) template.HTML {
	return template.HTML("<bdi>" + template.HTMLEscapeString(visible(s, true)) + "</bdi>")
}

// Plain is like Text for titles and attributes, which cannot have markup. The result is not HTML.
func Plain(s string) string { return visible(s, false) }

func visible(s string, lines bool) string {
	var b strings.Builder
	for i := 0; i < len(s); {
		r, size := utf8.DecodeRuneInString(s[i:])
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, s[i])
		case unicode.IsPrint(r), lines && (r == '\n' || r == '\t'):
			b.WriteRune(r)
		default:
			b.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		}
		i += size
	}
	return b.String()
}

// Count and Plural are those of package text, for templates.
var Count, Plural = text.Count[int64], text.Plural[int64]

// Rate writes a rate with one decimal, or with none from 1,000 on.
func Rate(r float64) string {
	if r >= 999.95 {
		return Count(int64(math.Round(r)))
	}
	return strconv.FormatFloat(r, 'f', 1, 64)
}

// Percent writes a share of 1: "12.4 %".
func Percent(share float64) string { return strconv.FormatFloat(100*share, 'f', 1, 64) + " %" }

// WholePercent writes a share of 1 without a decimal: "25 %".
func WholePercent(share float64) string { return strconv.FormatFloat(100*share, 'f', 0, 64) + " %" }

// Duration writes a duration as exactly as a reader cares: "20 ms", "0.3 s", "42 s", "3 min 5 s", "26 min", "2 h 52 min", "3 d 4 h".
func Duration(d time.Duration) string {
	const day = 24 * time.Hour
	two := func(large time.Duration, largeUnit string, small time.Duration, smallUnit string) string {
		if d%large < small {
			return fmt.Sprintf("%d %s", d/large, largeUnit)
		}
		return fmt.Sprintf("%d %s %d %s", d/large, largeUnit, d%large/small, smallUnit)
	}
	switch {
	case d <= 0:
		return "0 s"
	case d < 50*time.Millisecond:
		return fmt.Sprintf("%d ms", max(d/time.Millisecond, 1))
	case d < 10*time.Second && d%time.Second != 0:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d < time.Minute:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < 10*time.Minute:
		return two(time.Minute, "min", time.Second, "s")
	case d < time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < day:
		return two(time.Hour, "h", time.Minute, "min")
	}
	return two(day, "d", time.Hour, "h")
}

var quoteOrSpan = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|[^\s,;()]*[^\s,;().:]`)

// Spans rewrites the durations in a sentence of the server, such as "59m16s", like Duration. What is quoted stays as it is.
func Spans(s string) string {
	return quoteOrSpan.ReplaceAllStringFunc(s, func(word string) string {
		if d, err := time.ParseDuration(word); err == nil && d > 0 {
			return Duration(d)
		}
		return word
	})
}

// Time writes t in the zone of now: relative within an hour ("26 min ago", "in 5 s"), and otherwise like Clock.
func Time(t, now time.Time) template.HTML {
	switch d := now.Sub(t); {
	case d.Abs() >= time.Hour:
		return Clock(t, now)
	case d.Abs() < time.Second:
		return timeElement(t, now, "just now")
	case d < 0:
		return timeElement(t, now, "in "+Duration((-d).Truncate(time.Second)))
	default:
		return timeElement(t, now, Duration(d.Truncate(time.Second))+" ago")
	}
}

// Clock writes t in the zone of now: the time of day if it is today, and otherwise with the date.
func Clock(t, now time.Time) template.HTML {
	layout := "15:04"
	if t = t.In(now.Location()); !today(t, now) {
		layout = "Mon 2 Jan 15:04"
		if t.Year() != now.Year() {
			layout = "2 Jan 2006 15:04"
		}
	}
	return timeElement(t, now, t.Format(layout))
}

func today(t, now time.Time) bool {
	return t.In(now.Location()).Format(time.DateOnly) == now.Format(time.DateOnly)
}

func timeElement(t, now time.Time, text string) template.HTML {
	exact := template.HTMLEscapeString(t.In(now.Location()).Format("Mon 2 Jan 2006 15:04:05.000 MST"))
	return template.HTML(`<time datetime="` + t.UTC().Format(time.RFC3339) + `" title="` + exact + `">` + text + `</time>`)
}

// Zone returns the zone that is so many minutes east of UTC, with a name such as "UTC+1". Beyond 15 hours it is UTC.
func Zone(minutes int) *time.Location {
	if minutes == 0 || minutes < -15*60 || minutes > 15*60 {
		return time.UTC
	}
	name, size := "UTC+", minutes
	if minutes < 0 {
		name, size = "UTC-", -minutes
	}
	if name += strconv.Itoa(size / 60); size%60 != 0 {
		name += fmt.Sprintf(":%02d", size%60)
	}
	return time.FixedZone(name, 60*minutes)
}

// Icon returns one of the icons that the layout defines, such as "plus".
func Icon(name string) template.HTML {
	return template.HTML(`<svg class="i" viewBox="0 0 16 16" aria-hidden="true"><use href="#i-` + template.HTMLEscapeString(name) + `"/></svg>`)
}

var shapes = map[string]string{
	"green":  `<circle cx="6" cy="6" r="4"/>`,
	"yellow": `<path d="M6 1 11.5 11h-11z"/>`,
	"orange": `<path d="M6 0 12 6 6 12 0 6z"/>`,
	"red":    `<path d="M3.5 0h5L12 3.5v5L8.5 12h-5L0 8.5v-5z"/>`,
}

// Signal returns the mark of a level: "green", "yellow", "orange" or "red". Any other has none.
func Signal(level string) template.HTML {
	if shapes[level] == "" {
		return ""
	}
	return template.HTML(`<svg class="sig ` + level + `" viewBox="0 0 12 12" aria-hidden="true">` + shapes[level] + `</svg>`)
}

// Worse returns the worse of two levels.
func Worse(a, b string) string {
	for _, level := range []string{"red", "orange", "yellow"} {
		if a == level || b == level {
			return level
		}
	}
	return "green"
}

var placeholder = regexp.MustCompile(`&lt;(number|id|address|path|time|name)&gt;`)

// Placeholders is like Text for the text of an error group, and marks the places at which its errors differ.
func Placeholders(s string) template.HTML {
	return template.HTML(placeholder.ReplaceAllString(string(Text(s)), "<var>$1</var>"))
}
