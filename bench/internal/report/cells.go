package report

import (
	"fmt"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
)

// Cell is one row on one system.
type Cell struct{ Row, System string }

// operand is a figure of a cell.
type operand struct {
	Cell
	figure scenario.Figure
}

// quotient writes the ratio of two medians.
func (f *File) quotient(value, base operand) string {
	a, ok := f.median(value.Row, value.System, value.figure)
	b, _ := f.median(base.Row, base.System, base.figure)
	if !ok || b == 0 {
		return nothing
	}
	return fmt.Sprintf("%.2f×", a/b)
}

// better reports whether a is a better value of the figure than b.
func better(figure scenario.Figure, a, b float64) bool {
	if figure.Kind() == scenario.Rate {
		return a > b
	}
	return a < b
}
