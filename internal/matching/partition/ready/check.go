package ready

import (
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Check compares the fresh tasks in memory with those in the store, for simulations. No read or write may be under way.
func (q *Queue) Check(v rows.View, leased func(seq uint64) bool) error {
	here, ahead := map[uint64]rows.Position{}, map[uint64]bool{}
	for i := range q.lanes {
		q.lanes[i].each(func(k *keyQueue) {
			for n := range k.count {
				if t := k.at(n); !t.gone && t.ahead != 0 {
					ahead[t.Seq] = true
				} else if !t.gone {
					here[t.Seq] = t.position()
				}
			}
		})
	}
	if len(here) != q.fresh {
		return fmt.Errorf("%d fresh tasks are in memory, %d are counted", len(here), q.fresh)
	}
	if len(ahead) != q.ahead {
		return fmt.Errorf("%d tasks are read ahead, %d are counted", len(ahead), q.ahead)
	}
	var lows [rows.MaxPriority + 1]uint64
	var bad error
	err := rows.ScanBacklog(v, q.meta.UID, rows.Position{}, &lows, func(p rows.Position, body []byte) bool {
		if leased(p.Seq) {
			return true
		}
		if p.Pass < q.meta.Priorities[p.Priority].Low {
			bad = fmt.Errorf("a fresh task is at %+v, before the low mark %d", p, q.meta.Priorities[p.Priority].Low)
			return false
		}
		priority, key, _ := rows.BodyShare(body)
		k := q.queueOf(priority, key)
		_, inMemory := here[p.Seq]
		if wanted := p.Before(q.win.readTo) && !(k.hasGap && !p.Before(k.gap)); wanted != inMemory {
			bad = fmt.Errorf("the fresh task at %+v of key %q: in memory %v; read to %+v, gap %v %+v", p, key, inMemory, q.win.readTo, k.hasGap, k.gap)
			return false
		}
		for f := range q.eachFilter {
			if !inMemory && !ahead[p.Seq] && HasKind(f.kinds, body) && !f.ahead.WillRead(p) {
				bad = fmt.Errorf("the filter of %q would never read the fresh task at %+v", f.kinds, p)
				return false
			}
		}
		if !inMemory {
			delete(ahead, p.Seq)
		}
		delete(here, p.Seq)
		return true
	})
	switch {
	case err != nil:
		return err
	case bad != nil:
		return bad
	case len(ahead) > 0:
		return fmt.Errorf("tasks are read ahead and are in the window too, or not in the store: %v", ahead)
	case len(here) > 0:
		return fmt.Errorf("fresh tasks are in memory and not in the store: %v", here)
	}
	return nil
}

// FreshOf returns how many fresh tasks of a fairness key are in the window.
func (q *Queue) FreshOf(priority uint8, key string) int {
	if k := q.lanes[priority].find(key); k != nil {
		return k.fresh
	}
	return 0
}
