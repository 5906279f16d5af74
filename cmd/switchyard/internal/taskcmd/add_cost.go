package taskcmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

const costFlag = "cost"

func parseCost(items []string) (cost switchyard.Cost, err error) {
	for _, item := range items {
		name, amount, ok := strings.Cut(item, "=")
		if !ok || name == "" || strings.Contains(amount, "=") {
			return nil, fmt.Errorf("--cost %q is not NAME=AMOUNT, such as tokens=2000; repeat the flag for each rate", item)
		}
		if _, twice := cost[name]; twice {
			return nil, fmt.Errorf("--cost names %q twice", name)
		}
		if cost == nil {
			cost = switchyard.Cost{}
		}
		cost[name], err = cli.ParseAmount(amount)
		if err != nil {
			return nil, fmt.Errorf("--cost %s %w", name, err)
		}
	}
	return cost, nil
}

// costItems turns the cost of a JSON line into values of the flag.
func costItems(object json.RawMessage) (items []string, err error) {
	var amounts map[string]json.RawMessage
	if json.Unmarshal(object, &amounts) != nil {
		return nil, errors.New(`must be an object of amounts, such as {"tokens": 2000}`)
	}
	for name, amount := range amounts {
		items = append(items, name+"="+textOf(amount))
	}
	return items, nil
}
