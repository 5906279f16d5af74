package switchyard

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// WorkerQueue is one of the queues of NewMultiWorker.
type WorkerQueue struct {
	Name string
	// Weight is the queue's share of the tasks that start while several queues
	// have some. The default is 1.
	Weight int
}

// NewMultiWorker returns a worker for up to 100 queues, which share its
// Concurrency. While several of them have tasks, they are served in proportion to
// their weights, or with WorkerOptions.StrictOrder in the order of the slice. A
// queue without tasks takes no handler from the others.
//
// It has one poll for each queue, whatever WorkerOptions.Polls is.
func NewMultiWorker(client *Client, queues []WorkerQueue, handler Handler, opts WorkerOptions) *Worker {
	w := newWorker(client, queues, handler, opts)
	w.optsErr = cmp.Or(w.optsErr, checkQueues(queues, opts.StrictOrder))
	return w
}

const maxWorkerQueues = 100

func checkQueues(queues []WorkerQueue, strict bool) error {
	if len(queues) == 0 || len(queues) > maxWorkerQueues {
		return fmt.Errorf("switchyard: the worker has %d queues; it must have 1 to %d", len(queues), maxWorkerQueues)
	}
	for i, q := range queues {
		switch {
		case q.Weight < 0:
			return fmt.Errorf("switchyard: the weight of queue %q is %d; it must be at least 1", q.Name, q.Weight)
		case q.Weight != 0 && strict:
			return errors.New("switchyard: a worker cannot have both weights and StrictOrder")
		case slices.ContainsFunc(queues[:i], func(other WorkerQueue) bool { return other.Name == q.Name }):
			return fmt.Errorf("switchyard: the worker has queue %q twice", q.Name)
		}
	}
	return nil
}
