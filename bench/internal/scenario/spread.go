package scenario

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// spread is several queues, which its adders take in turn. Workers see only the first.
type spread struct {
	system.Queue
	all    []system.Queue
	adders atomic.Int64
}

// open makes the queues of the row.
func (row Row) open(ctx context.Context, server system.Server, name string) (system.Queue, error) {
	if row.workload != system.Bare {
		return server.(system.WorkloadServer).QueueFor(ctx, name, row.workload)
	}
	first, err := server.Queue(ctx, name, row.shared)
	if err != nil || row.queues == 0 {
		return first, err
	}
	s := &spread{Queue: first, all: []system.Queue{first}}
	for i := 1; i < row.queues; i++ {
		q, err := server.Queue(ctx, fmt.Sprint(name, "-q", i), row.shared)
		if err != nil {
			return nil, err
		}
		s.all = append(s.all, q)
	}
	return s, nil
}

func (s *spread) Adder(ctx context.Context) (system.Adder, error) {
	return s.all[int(s.adders.Add(1))%len(s.all)].Adder(ctx)
}

func (s *spread) Remaining(ctx context.Context) (sum int64, err error) {
	for _, q := range s.all {
		n, err := q.Remaining(ctx)
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

func (s *spread) Close(ctx context.Context) (err error) {
	for _, q := range s.all {
		err = errors.Join(err, q.Close(ctx))
	}
	return err
}
