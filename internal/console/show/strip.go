package show

import (
	"cmp"
	"html/template"
	"math"
	"strconv"
	"time"
)

// Minutes is the highest number of bars in a strip, and of points in a plot.
const Minutes = 60

// Span is the number of steps on a time axis, the last of which is the present.
type Span int

// Fit returns the shortest span for data that goes back some steps. There are only a few, so that an axis seldom changes
// and its labels are evenly spaced.
func Fit(steps int) Span {
	for _, span := range []Span{5, 9, 13, 21, 29, 41} {
		if steps <= int(span) {
			return span
		}
	}
	return Minutes
}

// first returns the index at which the span begins among Minutes steps. The zero value has them all.
func (s Span) first() int { return Minutes - int(cmp.Or(s, Minutes)) }

// String names a span of minutes, to follow "the last".
func (s Span) String() string {
	if s.first() == 0 {
		return "hour"
	}
	return strconv.Itoa(int(s)) + " minutes"
}

// Ticks returns the five labels of a span of minutes that ends now.
func (s Span) Ticks(now time.Time) []string {
	ticks := make([]string, 0, 5)
	for quarters := 4; quarters > 0; quarters-- {
		ago := ((Minutes-1-s.first())*quarters + 3) / 4
		ticks = append(ticks, now.Add(-time.Duration(ago)*time.Minute).Format("15:04"))
	}
	return append(ticks, "now")
}

// The ages at which a queue is late and very late, and that fills a bar.
const (
	Late     = time.Minute
	VeryLate = 10 * time.Minute
	fullAge  = 30 * time.Minute
)

// Bar is one minute of a strip. The zero value draws nothing.
type Bar struct {
	// Height is from 0 to 1. Even a bar of height 0 can be seen.
	Height float64
	// Class is 'a' for calm, 'b' for late, 'c' for very late, 'd' for failures, or 'p' for paused.
	Class byte
}

// AgeBar returns the bar for the waiting time of the oldest ready task.
func AgeBar(age time.Duration) Bar {
	bar := Bar{Height: math.Sqrt(max(0, age.Seconds()) / fullAge.Seconds()), Class: 'a'}
	if age > VeryLate {
		bar.Class = 'c'
	} else if age > Late {
		bar.Class = 'b'
	}
	return bar
}

// Strip draws the bars within the span, the oldest first. The label says the same in words.
func (s Span) Strip(label string, all *[Minutes]Bar) template.HTML {
	bars := all[s.first():]
	// The gap between bars stays the same, however wide they are.
	pitch := 360 / len(bars)
	width := strconv.Itoa(pitch - 1)
	b := make([]byte, 0, 1536)
	b = append(b, `<svg class="strip" viewBox="0 0 `...)
	b = append(strconv.AppendInt(b, int64(pitch*len(bars)-1), 10), ` 24" preserveAspectRatio="none" role="img" aria-label="`...)
	b = append(b, template.HTMLEscapeString(Plain(label))...)
	b = append(b, `"><path class="base" d="M0 24H`...)
	b = append(strconv.AppendInt(b, int64(pitch*len(bars)), 10), `"/>`...)
	for _, class := range []byte("abcdp") {
		// Each bar moves on from the one before, so equal bars are equal text, which compresses well.
		last := -1
		for i, bar := range bars {
			if bar.Class != class {
				continue
			}
			if last < 0 {
				b = append(append(append(b, `<path class="`...), class), `" d="M0 24`...)
				last = 0
			}
			tenths := int64(min(max(240*bar.Height, 15), 240))
			b = append(strconv.AppendInt(append(b, 'm'), int64(pitch*(i-last)), 10), " 0v-"...)
			b = append(strconv.AppendInt(b, tenths/10, 10), '.', byte('0'+tenths%10))
			b, last = append(append(append(b, 'h'), width...), "V24z"...), i
		}
		if last >= 0 {
			b = append(b, `"/>`...)
		}
	}
	return template.HTML(append(b, "</svg>"...))
}
