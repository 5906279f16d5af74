package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// manyQueues makes n queues by adding a small task to each, and then looks at the idle server.
func manyQueues(ctx context.Context, r *run, n int) error {
	s := r.server.(*system.SwitchyardServer)
	made, err := r.makeQueues(ctx, s, n)
	if err != nil {
		return err
	}
	time.Sleep(2 * r.o.Idle) // Flushes, compactions and counting the new queues are not idleness.
	r.watchIdle(r.o.Idle)
	r.Figures[ResidentMB] = s.Usage().ResidentMB()

	start := time.Now()
	for _, err := range s.Client().Queues().List(ctx) { // what `queue list` calls
		if err != nil {
			return fmt.Errorf("list the queues: %w", err)
		}
		break
	}
	r.Figures[ListPage] = micros(time.Since(start))
	for _, page := range []string{"/console/", "/console/queues"} {
		start = time.Now()
		if err := s.Get(ctx, page); err != nil {
			return err
		}
		r.Figures[ConsolePage] = max(r.Figures[ConsolePage], micros(time.Since(start)))
	}
	for i := int64(0); i < made; i += made/20 + 1 {
		d, err := s.Client().Queues().Describe(ctx, queueName(i))
		if err != nil {
			return err
		}
		if d.Counts.Ready != 1 {
			return fmt.Errorf("queue %s has %d ready tasks instead of one", queueName(i), d.Counts.Ready)
		}
	}
	return nil
}

func queueName(i int64) string { return fmt.Sprint("queue-", i) }

// makeQueues stops early when the time is over or the server has half of the machine's memory.
func (r *run) makeQueues(ctx context.Context, s *system.SwitchyardServer, n int) (int64, error) {
	var machine unix.Sysinfo_t
	if err := unix.Sysinfo(&machine); err != nil {
		return 0, err
	}
	var (
		mostMB     = float64(machine.Totalram) * float64(machine.Unit) / 2e6
		usage      = s.Usage()
		next, made atomic.Int64
		full       atomic.Bool
		g          errgroup.Group
		end        = time.Now().Add(r.o.Limit)
		record     = r.meter()
	)
	for range adders {
		g.Go(func() error {
			c, err := s.NewClient()
			if err != nil {
				return err
			}
			defer c.Close()
			for !full.Load() && time.Now().Before(end) {
				i := next.Add(1) - 1
				if i >= int64(n) {
					break
				}
				if _, err := c.Add(ctx, queueName(i), switchyard.Task{Kind: "bench", Payload: []byte("a small task")}); err != nil {
					return fmt.Errorf("queue %d: %w", i, err)
				}
				// Reading /proc for every queue would slow the clients.
				if made.Add(1)%1000 == 0 && usage.ResidentMB() > mostMB {
					full.Store(true)
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return 0, err
	}
	if made.Load() < int64(n) {
		r.Note = fmt.Sprintf("time or memory ran out after %d of %d queues", made.Load(), n)
	}
	return made.Load(), record(made.Load())
}

// restart times kill -9 to the first acknowledged add. That depends on how much log
// there is to replay, so each figure is the median of three, with adds in between.
func restart(ctx context.Context, r *run) error {
	s := r.server.(*system.SwitchyardServer)
	for i, size := range []int{r.o.Restart / 10, r.o.Restart} {
		var took []time.Duration
		for _, percent := range []int{90, 95, 100} {
			missing := max(size*percent/100-int(r.l.Made()), 1)
			added, err := r.fill(ctx, missing, r.o.Limit)
			if err != nil {
				return err
			}
			if added < int64(missing) {
				return errors.New("the backlog was not made in time")
			}
			if err := s.Kill(); err != nil {
				return err
			}
			start := time.Now()
			if err := s.Resume(ctx); err != nil {
				return err
			}
			c, err := r.connect(ctx, 1)
			if err != nil {
				return err
			}
			took = append(took, time.Since(start))
			c.close()
		}
		slices.Sort(took)
		r.Figures[[]Figure{RestartSmall, RestartLarge}[i]] = micros(took[1])
	}
	r.Figures[Size] = float64(r.o.Restart)
	return r.check(ctx)
}

// peakMemory reads the node's peak after a backlog was added and has waited, and
// again after the node was killed and has come back to that backlog.
func peakMemory(ctx context.Context, r *run) error {
	s := r.server.(*system.SwitchyardServer)
	record := r.meter()
	added, err := r.fill(ctx, r.o.Restart, r.o.Limit)
	if err != nil {
		return err
	}
	if added < int64(r.o.Restart) {
		return errors.New("the backlog was not made in time")
	}
	if err := record(added); err != nil {
		return err
	}
	peak := func(figure Figure) error {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(r.o.Idle):
		}
		err := r.check(ctx)
		if err == nil {
			r.Figures[figure] = s.PeakMB()
		}
		return err
	}
	if err := peak(PeakMB); err != nil {
		return err
	}
	if err := s.Kill(); err != nil {
		return err
	}
	if err := s.Resume(ctx); err != nil {
		return err
	}
	if _, err := r.fill(ctx, 1, r.o.Limit); err != nil {
		return err
	}
	return peak(RestartedMB)
}
