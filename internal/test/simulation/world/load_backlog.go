package world

import (
	"context"
	cryptorand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

const backlogQueue = "backlog"

// A backlog is a queue without workers. It grows by about 250 KiB a second, so that a copy of the rows takes long.
type backlog struct {
	l     *load
	added int64
}

func startBacklog(l *load) *backlog {
	const producers = 4
	b := &backlog{l: l}
	l.create(backlogQueue, &v1.QueueConfig{})
	for range producers {
		l.producers.Go(func() {
			for l.adding {
				b.add()
				time.Sleep(rand.N(200 * time.Millisecond))
			}
		})
	}
	return b
}

// add adds a task that cannot be compressed.
func (b *backlog) add() {
	task := switchyard.Task{ID: switchyard.NewID(), Kind: "work", Payload: make([]byte, 8<<10)}
	_, _ = cryptorand.Read(task.Payload) // It has no errors.
	err := repeat(patience, func(ctx context.Context) error {
		_, err := b.l.client.Add(ctx, backlogQueue, task)
		return err
	})
	if err != nil {
		b.l.w.fail(verdict.Unsettled, "an add to the backlog does not succeed: %v", err)
	}
	b.added++
}

// judge requires each task to be there once.
func (b *backlog) judge() {
	w := b.l.w
	var counts *v1.QueueCounts
	w.await("the backlog cannot be counted", func(ctx context.Context) (err error) {
		counts, err = recorded.New(w.operator.any(), history.NewRecorder(), backlogQueue, "judge").Counts(ctx)
		return err
	})
	summary := fmt.Sprintf("queue %s: %d tasks acknowledged, %d ready", backlogQueue, b.added, counts.GetReady())
	if counts.GetReady() != b.added {
		w.fail(verdict.Safety, "%s", summary)
	}
	w.say("%s", summary)
	w.result.Tasks += int(b.added)
}
