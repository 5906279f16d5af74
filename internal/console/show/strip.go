package show

import (
	"html/template"
	"math"
	"strconv"
	"time"
)

// Minutes is the number of bars in a strip, and of points in a plot.
const Minutes = 60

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

// Strip draws up to 60 bars, the oldest first. The label says the same in words.
func Strip(label string, bars []Bar) template.HTML {
	b := make([]byte, 0, 1536)
	b = append(b, `<svg class="strip" viewBox="0 0 359 24" preserveAspectRatio="none" role="img" aria-label="`...)
	b = append(b, template.HTMLEscapeString(Plain(label))...)
	b = append(b, `"><path class="base" d="M0 24H360"/>`...)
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
			b = append(strconv.AppendInt(append(b, 'm'), int64(6*(i-last)), 10), " 0v-"...)
			b = append(strconv.AppendInt(b, tenths/10, 10), '.', byte('0'+tenths%10))
			b, last = append(b, "h5V24z"...), i
		}
		if last >= 0 {
			b = append(b, `"/>`...)
		}
	}
	return template.HTML(append(b, "</svg>"...))
}

// Ticks returns the five labels of the hour that ends now.
func Ticks(now time.Time) []string {
	ticks := make([]string, 0, 5)
	for ago := time.Hour; ago > 0; ago -= 15 * time.Minute {
		ticks = append(ticks, now.Add(-ago).Format("15:04"))
	}
	return append(ticks, "now")
}
