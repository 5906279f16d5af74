package console

import (
	"maps"
	"slices"
	"strings"

	parse "github.com/switchyard-dev/switchyard/internal/base/input"
)

// costField writes a cost as one would type it: "requests=2, tokens=800".
func costField(cost map[string]float64) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(cost)) {
		parts = append(parts, name+"="+amountField(cost[name]))
	}
	return strings.Join(parts, ", ")
}

// CostText returns the cost of the task, or "" if it states none.
func (d *taskDetail) CostText() string { return costField(d.GetCost()) }

// typedCost returns the field of costField, or nil if it is empty.
func (r *request) typedCost() (map[string]float64, error) {
	if r.typed("cost") == "" {
		return nil, nil
	}
	cost := map[string]float64{}
	for _, part := range parse.List(r.typed("cost")) {
		name, typed, _ := strings.Cut(part, "=")
		amount, err := parseAmount(typed)
		if err != nil {
			return nil, invalid("%.80q is not a cost such as tokens=800", part)
		}
		name = strings.TrimSpace(name)
		if _, twice := cost[name]; twice {
			return nil, invalid("the cost names %.80q twice", name)
		}
		cost[name] = amount
	}
	return cost, nil
}
