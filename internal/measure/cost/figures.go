package main

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
)

const (
	serverCPU = iota
	clientCPU
	serverMemory
	clientMemory
	serverWritten
)

var measures = [...]string{"server µs/task", "client µs/task", "server MB", "client MB", "server KB written/task"}

// sample has each of the measures for one run.
type sample [len(measures)]float64

// figure compares one measure. Base and Now are medians of runs; the ratios are those within pairs.
type figure struct {
	Scenario string  `json:"scenario"`
	Measure  string  `json:"measure"`
	Base     float64 `json:"base"`
	Now      float64 `json:"now"`
	Ratio    float64 `json:"ratio"`
	Lowest   float64 `json:"lowest_ratio"`
	Highest  float64 `json:"highest_ratio"`
	Rose     bool    `json:"rose"`
}

// summarize compares pairs of the base's sample and the working tree's.
func summarize(scenario string, pairs [][2]sample, tolerance float64) []figure {
	var figures []figure
	for i, measure := range measures {
		var base, now, ratios []float64
		for _, p := range pairs {
			base, now, ratios = append(base, p[0][i]), append(now, p[1][i]), append(ratios, p[1][i]/p[0][i])
		}
		figures = append(figures, figure{
			Scenario: scenario, Measure: measure, Base: median(base), Now: median(now), Ratio: median(ratios),
			Lowest: slices.Min(ratios), Highest: slices.Max(ratios), Rose: slices.Min(ratios) > 1+tolerance,
		})
	}
	return figures
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[len(sorted)/2] + sorted[(len(sorted)-1)/2]) / 2
}

func printTable(w io.Writer, base string, figures []figure) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(t, "SCENARIO\tMEASURE\t%s\tNOW\tRATIO\tRANGE\t\n", base)
	for _, f := range figures {
		verdict := ""
		if f.Rose {
			verdict = "rose"
		}
		fmt.Fprintf(t, "%s\t%s\t%.1f\t%.1f\t%.2f\t%.2f to %.2f\t%s\n", f.Scenario, f.Measure, f.Base, f.Now, f.Ratio, f.Lowest, f.Highest, verdict)
	}
	return t.Flush()
}
