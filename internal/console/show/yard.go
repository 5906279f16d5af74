package show

import (
	"fmt"
	"html/template"
	"strings"
)

const (
	yardRows    = 10
	yardColumns = 126
	yardCell    = 8
)

// Yard has the buckets of a replica set, by what happens to them.
type Yard struct{ Pinned, Staying, Leaving, Arriving int }

// Buckets returns the number of all buckets in the yard.
func (y Yard) Buckets() int { return y.Pinned + y.Staying + y.Leaving + y.Arriving }

// YardScale returns how many buckets a square must stand for so that a yard has room for most.
func YardScale(most int) int {
	// Each of the four kinds may round up by a square.
	const room = yardRows*yardColumns - 4
	return max((most+room-1)/room, 1)
}

// Draw returns the yard as squares, ten in a column. A dotted line marks share, unless that is negative. The page must define
// the pattern "cell".
func (y Yard) Draw(label string, scale, share int) template.HTML {
	var b strings.Builder
	fmt.Fprintf(&b, `<svg class="yard" viewBox="0 0 %d %d" preserveAspectRatio="none" role="img" aria-label="%s">`,
		yardColumns*yardCell, yardRows*yardCell, template.HTMLEscapeString(Plain(label)))
	at := 0
	for i, buckets := range []int{y.Pinned, y.Staying, y.Leaving, y.Arriving} {
		class, end := []string{"pin", "a", "snd", "rcv"}[i], at+(buckets+scale-1)/scale
		var squares strings.Builder
		for at < end {
			// Whole columns of the usual kind are one rectangle, which keeps the page small.
			if columns := (end - at) / yardRows; class == "a" && at%yardRows == 0 && columns > 0 {
				fmt.Fprintf(&b, `<rect class="a" x="%d" width="%d" height="%d"/>`, at/yardRows*yardCell, columns*yardCell, yardRows*yardCell)
				at += columns * yardRows
				continue
			}
			fmt.Fprintf(&squares, "M%d %dh7v7h-7z", at/yardRows*yardCell, at%yardRows*yardCell)
			at++
		}
		if squares.Len() > 0 {
			fmt.Fprintf(&b, `<path class="%s" d="%s"/>`, class, &squares)
		}
	}
	if share >= 0 {
		columns := (share + scale*yardRows - 1) / (scale * yardRows)
		fmt.Fprintf(&b, `<path class="goal" d="M%d -7V87"/>`, columns*yardCell)
	}
	return template.HTML(b.String() + "</svg>")
}
