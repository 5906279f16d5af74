package rows

// Suspicion is how many attempts of a task have ended without a word from their workers. It needs feature.Suspects.
type Suspicion uint8

// Append appends the stored form of s.
func (s Suspicion) Append(b []byte) []byte { return append(b, FormatV1, byte(s)) }

// readSuspects returns the suspects by sequence number. It skips damaged rows, since their tasks can run without them.
func readSuspects(v View, uid uint64) (map[uint64]Suspicion, error) {
	all := map[uint64]Suspicion{}
	return all, v.Scan(SpaceSuspects, appendSeqKey(nil, uid, 0), UIDEnd(uid), false, func(key, value []byte) bool {
		if len(value) == 2 {
			all[LastSeq(key)] = Suspicion(value[1])
		}
		return true
	})
}

func (c *checker) suspect(key, value []byte) {
	seq := c.seqOf(key, 16)
	if _, leased := c.lease(seq); len(value) != 2 || (!leased && c.bodyAt(deferred, seq) == nil) {
		c.discard("the row is damaged, or leads to no task")
	}
}

// Isolation says how a worker treats the lease of a suspect. The bits are on disk.
type Isolation uint8

// The bits of an Isolation.
const (
	NotBegun Isolation = 1 << iota // the worker has not started the task
	Alone                          // it runs without any other
)

// Isolation returns 0 for any other lease.
func (l *Lease) Isolation() Isolation {
	if value, _ := l.Extensions.Get(tagIsolation); len(value) == 1 {
		return Isolation(value[0])
	}
	return 0
}

// SetIsolation changes it.
func (l *Lease) SetIsolation(i Isolation) {
	l.Extensions = l.Extensions.With(tagIsolation, []byte{byte(i)})
}

// Begun reports whether the attempt counts, and its timeout runs.
func (l *Lease) Begun() bool { return l.Isolation()&NotBegun == 0 }
