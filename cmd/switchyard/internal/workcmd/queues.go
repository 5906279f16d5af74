package workcmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/base/input"
)

const maxQueues = 100

// parseQueues reads QUEUE[=WEIGHT],... The server checks the names, which can have neither separator, nor a colon.
func parseQueues(arg string, strict bool) (queues []switchyard.WorkerQueue, err error) {
	for item := range strings.SplitSeq(arg, ",") {
		name, weight, weighted := strings.Cut(item, "=")
		q := switchyard.WorkerQueue{Name: name}
		if weighted {
			if q.Weight, err = input.Int[int](weight); err != nil || q.Weight < 1 {
				return nil, fmt.Errorf("the weight in %q must be a whole number of at least 1", item)
			}
		}
		switch {
		case name == "" && arg != "":
			return nil, fmt.Errorf("%q lacks the name of a queue", arg)
		case strings.Contains(name, ":"):
			return nil, fmt.Errorf("the name of a queue cannot have a colon; for weights, write %s", strings.ReplaceAll(arg, ":", "="))
		case weighted && strict:
			return nil, errors.New("use weights or --strict-order, not both")
		case len(queues) == maxQueues:
			return nil, fmt.Errorf("a worker can have at most %d queues", maxQueues)
		case slices.ContainsFunc(queues, func(other switchyard.WorkerQueue) bool { return other.Name == name }):
			return nil, fmt.Errorf("queue %q is named twice", name)
		}
		queues = append(queues, q)
	}
	if strict && len(queues) == 1 {
		return nil, errors.New("--strict-order needs several queues, separated by commas")
	}
	return queues, nil
}
