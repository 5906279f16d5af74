//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/fires"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

const (
	// putTime is the time for creating the schedules, and fireWithin how late a fire may be.
	putTime    = time.Minute
	fireWithin = time.Minute
)

// fire runs schedules on three nodes and kills one every minute. It is not a scenario, because those have workers: here
// no client touches a queue until the last fire is overdue.
func (o options) fire(ctx context.Context, out io.Writer, _ []string) (right bool, err error) {
	b, clean, err := o.builder()
	if err != nil {
		return false, err
	}
	defer clean()
	program, err := b.build(false, asItIs)
	if err != nil {
		return false, err
	}
	dir, err := os.MkdirTemp(o.dir, "faults-schedules-")
	if err != nil {
		return false, err
	}
	c, err := newCluster(dir, program, 3)
	if err != nil {
		return false, err
	}
	defer func() {
		if c.close(); right && !o.keep {
			err = os.RemoveAll(dir)
		}
	}()
	c.useDefaultSizes() // The tiny tables of the short scenarios do not suit the backlog of an hour.
	if err := c.boot(ctx, len(c.nodes)); err != nil {
		return false, err
	}
	trial := &fires.Trial{Schedules: o.schedules, Queues: min(o.schedules, 10), Minutes: max(int(o.lasts/time.Minute), 1), Start: time.Now().Add(putTime).Truncate(time.Second)}
	if err := c.putSchedules(ctx, trial); err != nil {
		return false, fmt.Errorf("putting the schedules: %w", err)
	}
	fmt.Fprintf(out, "%d schedules fire from %s to %s; seed %d, logs in %s\n", trial.Schedules, trial.Start.Format(time.TimeOnly), trial.End().Format(time.TimeOnly), o.seed, dir)
	if err := c.killEveryMinute(ctx, out, trial, rand.New(rand.NewPCG(o.seed, 0))); err != nil {
		return false, err
	}
	recorded.Pause(ctx, time.Until(trial.End().Add(fireWithin)))
	for i := range trial.Queues {
		if err := c.drainFires(ctx, trial, trial.Queue(i)); err != nil {
			return false, fmt.Errorf("collecting the tasks: %w", err)
		}
	}
	figures, right := trial.Judge(fireWithin)
	fmt.Fprintf(out, "%d kills, %s\n", trial.Minutes, figures)
	for _, n := range c.nodes {
		if text, found := n.crash(); found {
			return false, fmt.Errorf("%s has panicked: %s", n.name, text)
		}
	}
	fmt.Fprintln(out, "passed:", right)
	return right, nil
}

func (c *cluster) putSchedules(ctx context.Context, trial *fires.Trial) error {
	ctx, cancel := context.WithDeadline(ctx, trial.Start)
	defer cancel()
	var g errgroup.Group
	g.SetLimit(200)
	for i := range trial.Schedules {
		g.Go(func() error {
			return c.ask(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
				_, err := v1.NewScheduleServiceClient(conn).PutSchedule(ctx, trial.Put(i))
				return err
			})
		})
	}
	return g.Wait()
}

func (c *cluster) killEveryMinute(ctx context.Context, out io.Writer, trial *fires.Trial, rng *rand.Rand) error {
	for minute := range trial.Minutes {
		// Fires are due at whole seconds, so a kill just after one meets them halfway.
		at := trial.Start.Add(time.Duration(60*minute+rng.IntN(20))*time.Second + time.Duration(rng.IntN(50))*time.Millisecond)
		if !recorded.Pause(ctx, time.Until(at)) {
			return ctx.Err()
		}
		// Some nodes are back before the others miss them, and some only after their partitions have moved.
		n, down := c.nodes[rng.IntN(len(c.nodes))], time.Duration(rng.IntN(20))*time.Second
		n.kill()
		fmt.Fprintf(out, "%s killed %s for %v\n", time.Now().Format(time.TimeOnly), n.name, down)
		recorded.Pause(ctx, down)
		if err := n.start(); err != nil {
			return err
		}
		if err := n.waitReady(ctx, 5*time.Minute); err != nil {
			return err
		}
	}
	return nil
}

// drainFires completes all tasks of a queue and shows them to the trial.
func (c *cluster) drainFires(ctx context.Context, trial *fires.Trial, queue string) (err error) {
	for empty := false; !empty && err == nil; {
		err = c.askFor(ctx, checkTime, func(ctx context.Context, conn *grpc.ClientConn) error {
			tasks := v1.NewTaskServiceClient(conn)
			polled, err := tasks.PollTasks(ctx, &v1.PollTasksRequest{Queue: queue, MaxTasks: 1000, Wait: durationpb.New(time.Second)})
			if err != nil {
				return err
			}
			if len(polled.GetTasks()) == 0 {
				d, err := v1.NewQueueServiceClient(conn).DescribeQueue(ctx, &v1.DescribeQueueRequest{Queue: queue})
				empty = err == nil && d.GetCounts().GetReady()+d.GetCounts().GetLeased()+d.GetCounts().GetDelayed()+d.GetCounts().GetRetrying() == 0
				return err
			}
			done := &v1.CompleteTasksRequest{Queue: queue}
			for _, t := range polled.GetTasks() {
				trial.Saw(t)
				done.LeaseTokens = append(done.LeaseTokens, t.GetLeaseToken())
			}
			_, err = tasks.CompleteTasks(ctx, done)
			return err
		})
	}
	return err
}
