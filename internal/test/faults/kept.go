//go:build linux

package main

import (
	"fmt"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// Some queues are filled before the faults and left alone. In the end each member of the store has to
// hand out one of them as master, so what it missed, or has too much, shows.

const keptTasks = 40

func keptQueue(i int) string { return fmt.Sprintf("kept-%d", i) }

func (r *run) keptClient(n *node, i int) *recorded.Client {
	c := recorded.New(n.conn, r.kept, keptQueue(i), "keeper at "+n.name)
	c.Limit = callTime
	return c
}

func (r *run) fillKept() error {
	for i := range r.scenario.members() {
		tasks := make([]*v1.TaskSpec, keptTasks)
		for k := range tasks {
			tasks[k] = recorded.NewTask(500)
		}
		c := r.keptClient(r.nodes[i], i)
		err := r.eventually(waitLimit, func() error {
			unknown, err := c.Add(r.ctx, tasks) // a second time it is told that they are there
			if err == nil && len(unknown) > 0 {
				err = fmt.Errorf("%d tasks are not acknowledged", len(unknown))
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("filling queue %s: %w", c.Queue, err)
		}
	}
	return nil
}

// drainKept empties the queues, each while another member is master, and returns what the history of them
// has against it.
func (r *run) drainKept() []history.Violation {
	masters := r.nodes
	if !r.scenario.alone {
		var err error
		if masters, _, err = r.membership(); err != nil {
			r.fault("the members are not known: %v", err)
			return nil
		}
	}
	for i := range r.scenario.members() {
		m := masters[i%len(masters)]
		if !r.scenario.alone {
			err := r.eventually(waitLimit, func() error {
				if m.isMaster() {
					return nil
				}
				r.handOver(m)
				return fmt.Errorf("%s is not the master of %s", m.name, m.set)
			})
			if err != nil {
				r.fault("%v", err)
			}
		}
		c := r.keptClient(m, i)
		err := r.eventually(waitLimit, func() error {
			tasks, err := c.Poll(r.ctx, keptTasks, 0, leaseTime)
			if err != nil {
				return err
			}
			if _, err := c.Complete(r.ctx, tasks); err != nil {
				return err
			}
			counts, err := c.Counts(r.ctx)
			if err == nil && counts.GetReady()+counts.GetLeased()+counts.GetDelayed()+counts.GetRetrying() != 0 {
				err = fmt.Errorf("it counts %v", counts)
			}
			return err
		})
		if err != nil {
			r.fault("queue %s, which %s was to hand out: %v", c.Queue, m.name, err)
			return nil // what is left there is not lost
		}
	}
	report := history.Check(r.kept.Records(), r.rules())
	if want := keptTasks * r.scenario.members(); report.Acknowledged != want {
		r.fault("the queues that were left alone had %d tasks, not %d", report.Acknowledged, want)
	}
	return report.Violations
}
