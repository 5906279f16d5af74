package show

import (
	"fmt"
	"html/template"
	"strings"
)

// Column is one period of a chart. Bad is the part of Value that is marked.
type Column struct {
	Value, Bad float64
	Title      string
}

// Bars draws periods from the oldest to the newest, scaled to the highest. label says in a sentence what they show.
func Bars(bars []Column, label string) template.HTML {
	const height, least = 100.0, 3
	highest := 0.0
	for _, bar := range bars {
		highest = max(highest, bar.Value)
	}
	var b strings.Builder
	fmt.Fprintf(&b, `<svg class="strip" role="img" aria-label="%s" viewBox="0 0 %d %g" preserveAspectRatio="none">`, template.HTMLEscapeString(Plain(label)), len(bars), height)
	rect := func(i int, class string, value float64) {
		if value > 0 {
			h := max(height*value/highest, least)
			fmt.Fprintf(&b, `<rect class="%s" x="%d" y="%.1f" width=".8" height="%.1f"><title>%s</title></rect>`, class, i, height-h, h, template.HTMLEscapeString(bars[i].Title))
		}
	}
	for i, bar := range bars {
		rect(i, "a", bar.Value)
		rect(i, "c", bar.Bad)
	}
	fmt.Fprintf(&b, `<path class="base" d="M0 %gH%d"/></svg>`, height, len(bars))
	return template.HTML(b.String())
}
