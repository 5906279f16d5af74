package report

import (
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
)

// Format writes a figure with its unit.
func Format(figure scenario.Figure, v float64) string {
	switch figure.Kind() {
	case scenario.Rate, scenario.Offered:
		if v >= 1000 { // three digits are more than the noise allows
			unit := math.Pow(10, math.Floor(math.Log10(v))-2)
			v = math.Round(v/unit) * unit
		}
		return count(v) + "/s"
	case scenario.ResidentMB, scenario.PeakMB, scenario.RestartedMB, scenario.TablesMB, scenario.LiveMB, scenario.BudgetMB:
		return count(v) + " MB"
	case scenario.DiskBytes, scenario.NetworkBytes:
		return count(v) + " B"
	case scenario.Cores, scenario.BusiestCores:
		return fmt.Sprintf("%.3f cores", v)
	case scenario.IdleCPU:
		return fmt.Sprintf("%.1f %%", v)
	case scenario.Size, scenario.Duplicates, scenario.TasksPerSync, scenario.Elections, scenario.Unserved:
		return count(v)
	}
	return duration(v)
}

func count(v float64) string {
	s := fmt.Sprintf("%.0f", v)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func duration(us float64) string {
	switch {
	case us >= 10_000:
		return count(us/1000) + " ms"
	case us >= 1000:
		return fmt.Sprintf("%.1f ms", us/1000)
	case us >= 10:
		return fmt.Sprintf("%.0f µs", us)
	}
	return fmt.Sprintf("%.1f µs", us)
}

// markdown writes a table after an empty line, unless it has no lines.
func markdown(w io.Writer, header []string, lines [][]string) {
	if len(lines) == 0 {
		return
	}
	fmt.Fprintf(w, "\n| %s |\n|%s\n", strings.Join(header, " | "), strings.Repeat("---|", len(header)))
	for _, line := range lines {
		fmt.Fprintf(w, "| %s |\n", strings.Join(line, " | "))
	}
}
