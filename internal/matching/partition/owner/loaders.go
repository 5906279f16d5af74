package owner

import (
	"context"
	"time"
)

// loaderLinger is how long a goroutine waits for another partition to load.
const loaderLinger = time.Second

type loadRequest struct {
	ctx context.Context
	e   *entry
	why Purpose
}

// startLoad loads a partition in the background. Goroutines are used again, because growing a new stack to the depth of a
// read of the store costs as much as the read.
func (t *Table) startLoad(r loadRequest) {
	select {
	case t.loads <- r:
	default:
		go t.loader(r)
	}
}

func (t *Table) loader(r loadRequest) {
	linger := time.NewTimer(loaderLinger)
	defer linger.Stop()
	for {
		t.load(r.ctx, r.e, r.why)
		linger.Reset(loaderLinger)
		select {
		case r = <-t.loads:
		case <-linger.C:
			return
		case <-t.ctx.Done():
			return
		}
	}
}
