package frontend

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// faults has the errors of a batch's items by index. It is nil, and costs nothing, if all items are valid.
type faults []error

// add records the fault of item i of n.
func (f *faults) add(i, n int, err error) {
	if *f == nil {
		*f = make([]error, n)
	}
	(*f)[i] = err
}

// count returns the number of faults.
func (f faults) count() int {
	n := 0
	for _, err := range f {
		if err != nil {
			n++
		}
	}
	return n
}

// right returns the items without a fault, in order. It makes a new slice
// unless all are right.
func right[T any](items []T, f faults) []T {
	if f == nil {
		return items
	}
	kept := make([]T, 0, len(items)-f.count())
	for i, item := range items {
		if f[i] == nil {
			kept = append(kept, item)
		}
	}
	return kept
}

// fulfil passes the valid items of a list to the backend, and returns the results of all items.
func fulfil[Req any, Resp interface{ GetResults() []R }, T, R any](
	ctx context.Context, f *Frontend, c *call, req Req, list *[]T, bad faults,
	backend func(context.Context, Req) (Resp, error), failed func(i int, err error) R,
) ([]R, error) {
	n := len(*list)
	*list = right(*list, bad)
	var results []R
	if len(*list) > 0 {
		resp, err := backend(ctx, req)
		if err != nil {
			return nil, err
		}
		results = resp.GetResults()
	}
	return merge(n, f.counted(c, bad), results, failed)
}

// merge puts the backend's results and the faults together in the order of the
// request, which has n items. failed makes the result of item i.
func merge[R any](n int, f faults, results []R, failed func(i int, err error) R) ([]R, error) {
	if want := n - f.count(); len(results) != want {
		return nil, reason.New(codes.Internal, reason.Internal, nil,
			"the backend returned %d results for %d items", len(results), want)
	}
	if f == nil {
		return results, nil
	}
	all := make([]R, n)
	next := 0
	for i := range all {
		if f[i] != nil {
			all[i] = failed(i, f[i])
			continue
		}
		all[i] = results[next]
		next++
	}
	return all, nil
}
