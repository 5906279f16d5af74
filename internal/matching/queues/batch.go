package queues

import (
	"errors"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// A batch can span partitions, and some may accept their part while others refuse theirs. The caller must
// then not be told that nothing was done: it would add the same work again under new ids.

// split sends the items of a request to where they belong, all groups at the same time, and puts the
// results into their places in out. Those of a group that fails stay as they are. The error is a refusal
// only if all groups that failed were refused.
func split[K comparable, R any](groups map[K][]int, out []R, send func(to K, items []int) ([]R, error)) error {
	var (
		wg             sync.WaitGroup
		mu             sync.Mutex
		failed, unsure error
	)
	for to, items := range groups {
		wg.Go(func() {
			results, err := send(to, items)
			if err == nil {
				for k, r := range results { // no other group has these places
					out[items[k]] = r
				}
				return
			}
			mu.Lock()
			defer mu.Unlock()
			failed = err
			if earlier, ok := errors.AsType[*unsureError](err); ok {
				unsure = earlier.unsure
			} else if !reason.Retryable(reason.Of(err)) {
				unsure = err
			}
		})
	}
	wg.Wait()
	return orUnsure(failed, unsure)
}

// partly returns the error for a batch of which other parts may have taken effect, or nil if err is.
func partly(err error) error {
	if err == nil {
		return nil
	}
	unsure := reason.New(codes.Unavailable, reason.OutcomeUnknown, nil, "a part of the batch was refused; repeat the same request: %v", err)
	if reason.Retryable(reason.Of(err)) {
		return unsure
	}
	return orUnsure(err, unsure)
}

// partlyAdded returns the error for a batch in which err kept the tasks without a result from being added.
// It returns nil if it could give each of them an error of its own.
func partlyAdded(tasks []*v1.TaskSpec, results []*v1.AddTasksResponse_Result, err error) error {
	if !slices.ContainsFunc(results, func(r *v1.AddTasksResponse_Result) bool { return r != nil }) {
		return err
	}
	if reason.Of(err) != reason.DiskFull {
		return partly(err)
	}
	// A disk stays full for long, so repeating the request would not tell the caller which tasks are stored.
	for i, r := range results {
		if r == nil {
			results[i] = &v1.AddTasksResponse_Result{Id: tasks[i].GetId(), Error: reason.Item(err)}
		}
	}
	return nil
}
