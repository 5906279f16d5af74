package partition

import (
	"container/heap"
	"unique"
	"unsafe"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/permits"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/heaps"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// heldLease is a lease in memory.
type heldLease struct {
	seq uint64
	pos int32 // in the heap
	// spared says that the task counts in rows.Spared again if it comes back. It is not stored.
	spared bool
	// advanced says that the task has got past a step, and continued that it has a fresh journal. They are not stored either.
	advanced, continued bool
	// first says that the task had not started before, and expiresAt is then the end of its time to live. Nor are these stored.
	first     bool
	expiresAt int64
	// ends is when the task is taken back, on the partition's clock: at the deadline, or up to leaseGrace later if the
	// partition was loaded during the lease.
	ends int64
	// kind is that of the task. It is not stored, so it is zero for a lease of a previous owner.
	kind     unique.Handle[string]
	progress *Progress
	// body is a copy for the history, or nil; see holdBody.
	body []byte
	// charge is what it has taken of a named limit, or nil.
	charge *permits.Charge
	rows.Lease
}

// internKind returns the kind of a task's body. All leases share one copy of each kind, so this allocates only for a kind
// that no lease has had lately.
func internKind(body []byte) unique.Handle[string] {
	// Make copies what it keeps, so the string does not outlive the call.
	kind := rows.BodyKind(body)
	return unique.Make(unsafe.String(unsafe.SliceData(kind), len(kind)))
}

// inherited reports whether a previous owner has granted the lease.
func (l *heldLease) inherited() bool { return l.kind == unique.Handle[string]{} }

// taskKind returns the kind of the leased task, or "" if a previous owner has granted the lease.
func (l *heldLease) taskKind() string {
	if l.inherited() {
		return l.Extensions.Kind()
	}
	return l.kind.Value()
}

// ranFor returns how long ago a lease was granted, in nanoseconds. Extensions and changes of owner do not affect it.
func (c *Partition) ranFor(l *heldLease) int64 { return max(c.time()-l.StartedAt, 0) }

// leaseTable has all leases of a partition, by sequence number for the workers' tokens, and by when they end.
type leaseTable struct {
	bySeq map[uint64]*heldLease
	heap  leaseHeap
	// bodyBytes is the size of their bodies.
	bodyBytes int
	// extendedAt has the groups whose worker got several leases and still has some, with the time of its last extension.
	extendedAt map[string]int64
}

func (t *leaseTable) init() { t.bySeq = map[uint64]*heldLease{} }

func (t *leaseTable) len() int { return len(t.heap) }

func (t *leaseTable) add(l *heldLease) {
	// Two workers with the same task is the one thing that must not happen. It is better to drop the partition and
	// start again from the store.
	if _, dup := t.bySeq[l.seq]; dup {
		panic("matching: task leased twice")
	}
	t.bySeq[l.seq] = l
	t.bodyBytes += len(l.body)
	heap.Push(&t.heap, l)
}

func (t *leaseTable) remove(l *heldLease) {
	delete(t.bySeq, l.seq)
	t.bodyBytes -= len(l.body)
	heap.Remove(&t.heap, int(l.pos))
}

// dropBody forgets the body of a lease in the table.
func (t *leaseTable) dropBody(l *heldLease) {
	t.bodyBytes -= len(l.body)
	l.body = nil
}

// moved restores the order after l.ends has changed.
func (t *leaseTable) moved(l *heldLease) { heap.Fix(&t.heap, int(l.pos)) }

// first returns when the next lease ends.
func (t *leaseTable) first() (int64, bool) {
	if len(t.heap) == 0 {
		return 0, false
	}
	return t.heap[0].ends, true
}

// leaseHeap has the leases by when they end.
type leaseHeap = heaps.Of[*heldLease, byEnd]

type byEnd struct{}

func (byEnd) Before(a, b *heldLease) bool { return a.ends < b.ends }
func (byEnd) Moved(l *heldLease, pos int) { l.pos = int32(pos) }
