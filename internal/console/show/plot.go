package show

import (
	"encoding/json"
	"fmt"
	"html/template"
	"math"
	"strconv"
	"strings"
	"time"
)

// Values has a number for each minute of the last hour, the oldest first. NaN stands for one that is unknown.
type Values [Minutes]float64

// Unknown returns values of which none is known.
func Unknown() (v Values) {
	for i := range v {
		v[i] = math.NaN()
	}
	return v
}

// Add adds x to a value, which counts as 0 if it was unknown.
func (v *Values) Add(i int, x float64) {
	if math.IsNaN(v[i]) {
		v[i] = 0
	}
	v[i] += x
}

func (v Values) MarshalJSON() ([]byte, error) {
	b := []byte{'['}
	for _, x := range v {
		if math.IsNaN(x) {
			b = append(b, "null,"...)
		} else {
			b = append(strconv.AppendFloat(b, math.Round(100*x)/100, 'f', -1, 64), ',')
		}
	}
	b[len(b)-1] = ']'
	return b, nil
}

// Series is a line of a plot.
type Series struct {
	Name string `json:"name"`
	// Style is "in", "out", "age" or "ink". If "in" is followed by "out", what piles up between them is marked.
	Style  string `json:"style"`
	Values Values `json:"values"`
}

// Plot is a chart of the last minutes, from 0 upwards.
type Plot struct {
	Span Span `json:"-"`
	// Label says in a sentence what it shows.
	Label string `json:"-"`
	// Height is that of the area for the lines, in pixels.
	Height int `json:"height"`
	// Unit follows the highest label of the axis.
	Unit   string   `json:"unit"`
	Series []Series `json:"series"`
	// Steps is for whole numbers that jump, such as those of workers.
	Steps bool `json:"steps"`
	// Axis writes the times below the plot.
	Axis bool `json:"axis"`
	// Mark is the time of a dotted line, if it is within the span, and MarkText what is written beside it.
	Mark     time.Time `json:"-"`
	MarkText string    `json:"markText"`
	Now      time.Time `json:"-"`
}

// plotTop is the room above the lines, for the text of the mark.
const plotTop = 14

// HTML draws the plot as SVG. It also has the data from which the script makes a chart with a cursor.
func (p Plot) HTML() template.HTML {
	grid, mark, first := p.grid(), -1.0, p.Span.first()
	width := Minutes - 1 - first
	if ago := p.Now.Sub(p.Mark).Minutes(); !p.Mark.IsZero() && ago >= 0 && ago < float64(width) {
		mark = Minutes - 1 - math.Floor(ago)
	}
	top, bottom := grid[len(grid)-1], plotTop+p.Height
	height := bottom + 4
	if p.Axis {
		height += 16
	}
	labels := make([]string, len(grid))
	for i, x := range grid {
		labels[i] = short(x)
	}
	labels[len(labels)-1] += p.Unit
	// Nothing in this can fail to be encoded.
	data, _ := json.Marshal(struct {
		Plot
		Grid   []float64 `json:"grid"`
		Labels []string  `json:"labels"`
		Mark   float64   `json:"mark"`
		First  int       `json:"first"`
		End    int64     `json:"end"`
	}{p, grid, labels, mark, first, p.Now.Truncate(time.Minute).Unix()})

	var b strings.Builder
	escape := template.HTMLEscapeString
	fmt.Fprintf(&b, `<div class="plot" role="img" aria-label="%s" data-plot="%s"><svg height="%d">`, escape(Plain(p.Label)), escape(string(data)), height)
	y := func(x float64) float64 { return float64(p.Height) * (1 - x/top) }
	for i, x := range grid {
		fmt.Fprintf(&b, `<text x="38" y="%.0f" text-anchor="end">%s</text>`, plotTop+4+y(x), escape(labels[i]))
	}
	fmt.Fprintf(&b, `</svg><svg height="%d">`, height)
	for _, x := range grid {
		fmt.Fprintf(&b, `<line class="grid" x1="0" x2="100%%" y1="%.0f" y2="%.0[1]f"/>`, plotTop+y(x))
	}
	fmt.Fprintf(&b, `<svg y="%d" width="100%%" height="%d" viewBox="%d 0 %d %[2]d" preserveAspectRatio="none">`, plotTop, p.Height, first, width)
	// The area of what is completed covers that of what is added, and so leaves what piles up.
	lines := ""
	for _, s := range p.Series {
		line, area := p.paths(s.Values, y)
		fill := s.Style
		if fill == "in" {
			fill = "gap"
		}
		fmt.Fprintf(&b, `<path class="f-%s" d="%s"/>`, escape(fill), area)
		lines = fmt.Sprintf(`<path class="l-%s" d="%s"/>`, escape(s.Style), line) + lines
	}
	b.WriteString(lines + "</svg>")
	if mark >= 0 {
		at, side := 100*(mark-float64(first))/float64(width), `dx="6"`
		if at > 50 {
			side = `dx="-6" text-anchor="end"`
		}
		fmt.Fprintf(&b, `<line class="mk" x1="%.1f%%" x2="%.1[1]f%%" y1="0" y2="%d"/><text class="mkt" x="%.1[1]f%%" y="9" %[3]s>%s</text>`,
			at, bottom, side, escape(Plain(p.MarkText)))
	}
	if p.Axis {
		anchors := []string{"start", "middle", "middle", "middle", "end"}
		for i, tick := range p.Span.Ticks(p.Now) {
			fmt.Fprintf(&b, `<text x="%d%%" y="%d" text-anchor="%s">%s</text>`, 25*i, height-4, anchors[i], tick)
		}
	}
	b.WriteString(`</svg><div class="chart" data-keep></div></div>`)
	return template.HTML(b.String())
}

// paths returns a line and the area below it. Both have gaps where nothing is known.
func (p Plot) paths(v Values, y func(float64) float64) (line, area string) {
	for i := p.Span.first(); i < len(v); i++ {
		if math.IsNaN(v[i]) {
			continue
		}
		// A run begins half a minute early, so that a single value can be seen.
		begin := max(float64(p.Span.first()), float64(i)-0.5)
		run := fmt.Appendf(nil, "M%g %.1f", begin, y(v[i]))
		for ; i < len(v) && !math.IsNaN(v[i]); i++ {
			first, second := byte('L'), byte(' ')
			if p.Steps {
				first, second = 'H', 'V'
			}
			run = strconv.AppendInt(append(run, first), int64(i), 10)
			run = strconv.AppendFloat(append(run, second), y(v[i]), 'f', 1, 64)
		}
		line += string(run)
		area += fmt.Sprintf("%sV%dH%gz", run, p.Height, begin)
	}
	return line, area
}

// grid returns round values from 0 to at least the highest of the plot.
func (p Plot) grid() []float64 {
	highest, most := 1.0, 3.0
	for _, s := range p.Series {
		for _, x := range s.Values {
			if x > highest {
				highest = x
			}
		}
	}
	if p.Height < 70 {
		most = 2
	}
	scale := math.Pow(10, math.Floor(math.Log10(highest/most)))
	step := 10 * scale
	for _, factor := range []float64{5, 4, 3, 2.5, 2, 1} {
		if s := factor * scale; most*s >= highest && (s == math.Floor(s) || !p.Steps && factor == 5) {
			step = s
		}
	}
	grid := []float64{0}
	for i := 1.0; grid[len(grid)-1] < highest; i++ {
		grid = append(grid, i*step)
	}
	return grid
}

// short writes the label of an axis: "0.5", "25k", "1.5M".
func short(x float64) string {
	unit := ""
	for _, u := range []string{"k", "M", "G"} {
		if x >= 1000 {
			x, unit = x/1000, u
		}
	}
	return strconv.FormatFloat(x, 'g', 4, 64) + unit
}
