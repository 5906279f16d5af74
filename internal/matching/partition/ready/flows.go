package ready

import (
	"cmp"
	"container/heap"
	"iter"
	"slices"
)

// Under a named limit, the limit's owner decides which fairness key goes next, because it knows the costs and the other queues. The
// partition shows it the first tasks of each key, and later takes out those that it has been granted.

// flowRoom is how many fresh tasks of a key are kept in memory under such a limit, unless it is the only one. Passes count tasks and not
// costs, so the tasks of a dear key would otherwise fill the window.
const flowRoom = gapRoom

// Flow is the ready tasks of one fairness key at one priority. It is valid until the queue changes.
type Flow struct{ k *keyQueue }

// Priority, Key and Weight are those of its tasks.
func (f Flow) Priority() uint8 { return f.k.priority }
func (f Flow) Key() string     { return f.k.key }
func (f Flow) Weight() float64 { return f.k.weight }

// Len returns about how many tasks it has in memory.
func (f Flow) Len() int { return f.k.count + len(f.k.due) }

// Tasks yields them in their order.
func (f Flow) Tasks() iter.Seq[*Task] {
	return func(yield func(*Task) bool) {
		k := f.k
		due := slices.Clone(k.due) // Most callers want only the first few, so it is not sorted.
		for i := 0; i < k.count || len(due) > 0; {
			var t *Task
			if i == k.count || (len(due) > 0 && (byReady{}).Before(due[0], k.at(i))) {
				t = heap.Pop(&due).(*Task)
			} else {
				t = k.at(i)
				i++
			}
			if !t.gone && !yield(t) {
				return
			}
		}
	}
}

// Newest returns the last fresh task in the window, or nil.
func (f Flow) Newest() *Task { return f.k.lastOf() }

// ShareByCost says whether the queue has a named limit.
func (q *Queue) ShareByCost(on bool) { q.byCost = on }

// Flows returns those that do not wait for the limits of their keys, in the order of their turns.
func (q *Queue) Flows() (flows []Flow) {
	q.Next()
	for i := range q.lanes {
		from := len(flows)
		for _, k := range q.lanes[i].heap {
			flows = append(flows, Flow{k})
		}
		slices.SortFunc(flows[from:], func(a, b Flow) int {
			return cmp.Or(cmp.Compare(a.k.next, b.k.next), cmp.Compare(a.k.nextSeq, b.k.nextSeq))
		})
	}
	return slices.DeleteFunc(flows, func(f Flow) bool { return q.setAside(f.k) })
}

// MayPop reports whether a task that was here still is, and whether the limit of its key lets it pass. Pop then accepts it.
func (q *Queue) MayPop(t *Task) bool {
	here := q.due[t.Seq]
	if t.DueAt == 0 {
		here = q.findFresh(t.position(), t.queue.key)
	}
	return here == t && t.queue.bpos < 0 && !q.setAside(t.queue)
}
