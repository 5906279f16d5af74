package world

import (
	"context"
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/plan"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

// The rule: with a breaker, a provider's outage kills under 1 % of a backlog whose tasks have three attempts. The rest is done
// without an operator.

const outageQueue = "outage"

// surviveOutage adds a backlog, and lets its provider fail.
func (l *load) surviveOutage(outage plan.Outage) {
	// The backlog takes a minute.
	l.putLimit(outageQueue, &v1.LimitConfig{Rates: rates(float64(outage.Tasks)/2, quotaTokens), Breaker: true})
	l.createAsIs(outageQueue, &v1.QueueConfig{Partitions: int32(l.w.Plan.Load.Partitions), MaxAttempts: 3, Limit: new(outageQueue)})
	tasks := make([]switchyard.Task, outage.Tasks)
	for i := range tasks {
		tasks[i] = switchyard.Task{ID: switchyard.NewID(), Kind: "work"}
	}
	l.w.await("the backlog of the outage cannot be added", func(ctx context.Context) error {
		_, err := l.client.AddMany(ctx, outageQueue, tasks)
		return err
	})

	down := false
	done := map[string]bool{}
	l.work(l.client, outageQueue, switchyard.HandlerFunc(func(_ context.Context, job *switchyard.Job) error {
		time.Sleep(between(5*time.Millisecond, 100*time.Millisecond))
		if down {
			return errOnPurpose
		}
		done[job.ID] = true
		return nil
	}))
	time.Sleep(5 * time.Second)
	down = true
	l.w.say("the provider is down for %v", outage.Length)
	time.Sleep(outage.Length)
	down = false
	l.w.say("the provider is back")

	var dead int
	l.w.await("the backlog is not done after the outage", func(ctx context.Context) error {
		described, err := l.w.operator.queues().DescribeQueue(ctx, &v1.DescribeQueueRequest{Queue: outageQueue})
		if dead = int(described.GetCounts().GetDead()); err != nil || len(done)+dead < outage.Tasks {
			return fmt.Errorf("it counts %v, error %v", described.GetCounts(), err)
		}
		return nil
	})
	l.w.say("the outage has killed %d of %d tasks", dead, outage.Tasks)
	l.w.result.Tasks += outage.Tasks
	if 100*dead >= outage.Tasks {
		l.w.fail(verdict.Safety, "the outage has killed %d of %d tasks", dead, outage.Tasks)
	}
}
