package pgengine

import (
	"context"
	"time"
)

// Answers is the outcome of Options.Exchange.
type Answers struct {
	// Masters has the lineage of each node that says it is the master.
	Masters map[string]string
	// Late is set if a running node has not answered in time.
	Late bool
}

// round is a finished exchange.
type round struct {
	began   time.Time
	masters map[string]string
}

// firstExchangeFactor is how many times Options.Silence a member that knows nothing yet waits for nodes that are late.
const firstExchangeFactor = 3

// compare exchanges watermarks with the other nodes for as long as the engine lives. former are the addresses of the members that the
// database had at the start, which gossip may not have found yet.
func (e *Engine) compare(former []string) {
	select {
	case <-e.opts.Joined:
	case <-e.life.Done():
		return
	}
	tick := time.NewTicker(e.opts.Silence / 4)
	defer tick.Stop()
	for first := time.Now(); ; {
		began := time.Now()
		if a := e.exchange(e.life, former); !a.Late || e.compared.Load() != nil || began.Sub(first) >= firstExchangeFactor*e.opts.Silence {
			former = nil
			if e.compared.Swap(&round{began, a.Masters}) == nil {
				e.wakeUp()
			}
		}
		select {
		case <-tick.C:
		case <-e.tell:
		case <-e.life.Done():
			return
		}
	}
}

func (e *Engine) exchange(ctx context.Context, former []string) Answers {
	ctx, cancel := context.WithTimeout(ctx, e.opts.Silence/2)
	defer cancel()
	e.addOwnWatermark()
	return e.opts.Exchange(ctx, former)
}

// addOwnWatermark adds the last commit of this member to its watermarks.
func (e *Engine) addOwnWatermark() {
	if t := e.latest.Load(); t != nil {
		e.opts.Watermarks.Add(t.watermark())
	}
}

// evidence returns what the database has to live up to. It must be taken before the look, or it could be ahead of that.
func (e *Engine) evidence() (v evidence) {
	if e.opts.Exchange == nil {
		v.alone = true
	} else if r := e.compared.Load(); r != nil {
		v.round = *r
	}
	e.addOwnWatermark()
	v.watermarks = e.opts.Watermarks.All()
	return v
}
