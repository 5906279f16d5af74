package report

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// The plot's size, and the edges of its area.
const (
	plotWidth, plotHeight = 760, 440
	plotLeft, plotRight   = 70.0, 570.0
	plotTop, plotBottom   = 50.0, 390.0
	labelHeight           = 15.0
)

// look is how a system is drawn. All forms of Switchyard have one colour.
type look struct{ light, dark, dashes string }

var looks = map[string]look{
	system.Switchyard: {"#0a5fc2", "#58a6ff", "none"},
	system.GRPC:       {"#0a5fc2", "#58a6ff", "8 4"},
	system.HTTP:       {"#0a5fc2", "#58a6ff", "2 3"},
	system.Replicas:   {"#0a5fc2", "#58a6ff", "10 3 2 3"},
	system.Postgres:   {"#0a5fc2", "#58a6ff", "14 4"},
	system.Before:     {"#0a5fc2", "#58a6ff", "1 6"},
	system.Floor:      {"#656d76", "#9198a1", "5 4"},
	system.Asynq:      {"#c8341c", "#ff7b72", "none"},
	"asynq-valkey":    {"#c8341c", "#ff7b72", "8 4"},
	system.Beanstalkd: {"#1a7f37", "#3fb950", "none"},
	"nats":            {"#8250df", "#bc8cff", "none"},
	system.RabbitMQ:   {"#9a6700", "#e3b341", "none"},
	system.River:      {"#bf3989", "#f778ba", "none"},
}

type point struct{ x, y float64 }

type curve struct {
	name   string
	points []point // connections and rate
}

func (c curve) last() point { return c.points[len(c.points)-1] }

// curves returns the systems that have a look and two points or more, the one that ends highest first.
func (f *File) curves() (curves []curve) {
	for _, s := range f.systems() {
		c := curve{name: s.Name}
		for _, row := range scenario.Rows() {
			if v, ok := f.median(row.Name, s.Name, scenario.Rate); ok && row.Connections > 0 {
				c.points = append(c.points, point{float64(row.Connections), v})
			}
		}
		if _, drawn := looks[s.Name]; drawn && len(c.points) > 1 {
			curves = append(curves, c)
		}
	}
	slices.SortStableFunc(curves, func(a, b curve) int { return int(b.last().y - a.last().y) })
	return curves
}

// Plot draws adds per second against connections as SVG. It has a background of its
// own, because a page's theme need not be that of the browser.
func (f *File) Plot(w io.Writer) {
	curves := f.curves()
	highest := 1000.0
	for _, c := range curves {
		for _, p := range c.points {
			highest = max(highest, p.y)
		}
	}
	step := gridStep(highest)
	top := math.Ceil(highest/step) * step
	x := func(connections float64) float64 { return plotLeft + math.Log10(connections)/3*(plotRight-plotLeft) }
	y := func(rate float64) float64 { return plotBottom - rate/top*(plotBottom-plotTop) }

	var light, dark strings.Builder
	for _, c := range curves {
		fmt.Fprintf(&light, ".%s{color:%s}", c.name, looks[c.name].light)
		fmt.Fprintf(&dark, ".%s{color:%s}", c.name, looks[c.name].dark)
	}
	const title = "Adds per second, each synced before it is acknowledged"
	fmt.Fprintf(w, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %[1]d %[2]d" width="%[1]d" height="%[2]d" role="img" font-family="system-ui, sans-serif" font-size="12">
<title>%[3]s</title>
<style>svg{color:#1f2328}rect{fill:#fff}text,circle{fill:currentColor}polyline{fill:none;stroke:currentColor}line{stroke:#dfe3e8}%[4]s
@media (prefers-color-scheme:dark){svg{color:#e6edf3}rect{fill:#0d1117}line{stroke:#30363d}%[5]s}</style>
<rect width="100%%" height="100%%"/>
<text x="%[6]g" y="26" font-size="14" font-weight="600">%[3]s</text>
<text x="%[7]g" y="%[8]g" text-anchor="middle">connections, each with its own client and one add in flight</text>
`, plotWidth, plotHeight, title, &light, &dark, plotLeft, (plotLeft+plotRight)/2, plotBottom+38)
	for v := 0.0; v <= top; v += step {
		fmt.Fprintf(w, `<line x1="%[1]g" x2="%[2]g" y1="%.1[3]f" y2="%.1[3]f"/><text x="%[4]g" y="%.1[3]f" dy="4" text-anchor="end">%[5]s</text>`+"\n",
			plotLeft, plotRight, y(v), plotLeft-8, count(v))
	}
	for _, row := range scenario.Rows() {
		if n := float64(row.Connections); n > 0 {
			fmt.Fprintf(w, `<text x="%.1f" y="%g" text-anchor="middle">%s</text>`+"\n", x(n), plotBottom+18, count(n))
		}
	}
	labels := make([]float64, len(curves))
	for i, c := range curves {
		labels[i] = y(c.last().y)
	}
	spread(labels)
	for i, c := range curves {
		width, weight := 1.6, 400
		if c.name == system.Switchyard {
			width, weight = 3.2, 700
		}
		fmt.Fprintf(w, `<g class="%s" stroke-width="%g" stroke-dasharray="%s">`, c.name, width, looks[c.name].dashes)
		var points []string
		for _, p := range c.points {
			points = append(points, fmt.Sprintf("%.1f,%.1f", x(p.x), y(p.y)))
			fmt.Fprintf(w, `<circle cx="%.1f" cy="%.1f" r="2.8"/>`, x(p.x), y(p.y))
		}
		fmt.Fprintf(w, `<polyline points="%[1]s"/><polyline points="%[2]g,%.1[3]f %[4]g,%.1[3]f"/><text x="%[5]g" y="%.1[3]f" dy="4" font-weight="%[6]d">%[7]s</text></g>`+"\n",
			strings.Join(points, " "), plotRight+14, labels[i], plotRight+44, plotRight+50, weight, c.name)
	}
	fmt.Fprintln(w, "</svg>")
}

// gridStep returns a round number that divides the axis into at most eight parts.
func gridStep(highest float64) float64 {
	for power := 1.0; ; power *= 10 {
		for _, step := range []float64{power, 2 * power, 5 * power} {
			if highest <= 8*step {
				return step
			}
		}
	}
}

// spread moves sorted labels apart, and keeps them above the axis.
func spread(labels []float64) {
	for i := 1; i < len(labels); i++ {
		labels[i] = max(labels[i], labels[i-1]+labelHeight)
	}
	lowest := plotBottom
	for i := range slices.Backward(labels) {
		labels[i] = min(labels[i], lowest)
		lowest = labels[i] - labelHeight
	}
}
