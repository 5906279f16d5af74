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
	if _, leased := c.lease(seq); len(value) != 2 || !leased && c.bodyAt(deferred, seq) == nil {
		c.discard("the row is damaged, or leads to no task")
	}
}

// Alone is the stage of a lease whose task has to run alone, or 0 for any other lease. The numbers are on disk.
type Alone uint8

// The stages.
const (
	AloneWaiting Alone = iota + 1 // its worker has not started it
	AloneRunning
)

// Alone returns the stage of the lease.
func (l *Lease) Alone() Alone {
	if value, _ := l.Extensions.Get(tagAlone); len(value) == 1 {
		return Alone(value[0])
	}
	return 0
}

// SetAlone changes it.
func (l *Lease) SetAlone(a Alone) { l.Extensions = l.Extensions.With(tagAlone, []byte{byte(a)}) }
