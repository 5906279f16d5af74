package background

import (
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

// leftGrace is how long a wait may outlast its partition. Nearly all end sooner by themselves.
const leftGrace = time.Second

// WhileLoaded calls wait, and breaks it off with ErrNotOwned soon after the partition has left memory. A node that cannot reach
// a master loses its partitions, and must not keep their callers from the next owner.
func WhileLoaded(ctx context.Context, p Partition, wait func(context.Context) error) error {
	limited, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(p.Alive(), func() {
		if pace.Sleep(limited, leftGrace) {
			cancel(ErrNotOwned)
		}
	})
	defer stop()
	err := wait(limited)
	if err != nil && context.Cause(limited) == ErrNotOwned {
		return ErrNotOwned
	}
	return err
}
