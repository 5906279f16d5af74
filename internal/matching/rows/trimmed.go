package rows

import "encoding/binary"

// TrimCause says why kept tasks were removed before their time. The numbers are on disk.
type TrimCause uint8

const (
	// TrimmedBySize stands for the queue's keep_completed_bytes.
	TrimmedBySize TrimCause = iota + 1
	// TrimmedForSpace stands for disks that were low on space, or full when a task ended.
	TrimmedForSpace
)

// Trimmed says how far back the history of a partition is complete. It needs feature.HistoryReach. A value is never changed, because
// copies of a Meta share it. Its times are in unix nanoseconds.
type Trimmed struct {
	// EndedAt is the latest end of a task that was removed early, and Until the latest time until which one would have stayed.
	EndedAt, Until int64
	// Cause is that of the last removal.
	Cause TrimCause
}

// With returns what is true once a task is missing that has ended at endedAt, and was to stay until a later time. t may be nil.
func (t *Trimmed) With(endedAt, until int64, cause TrimCause) *Trimmed {
	next := &Trimmed{EndedAt: endedAt, Until: until, Cause: cause}
	if t != nil {
		next.EndedAt = max(next.EndedAt, t.EndedAt)
		next.Until = max(next.Until, t.Until)
	}
	return next
}

// At returns t, or nil if all that was removed would be gone by now in any case.
func (t *Trimmed) At(now int64) *Trimmed {
	if t == nil || t.Until <= now {
		return nil
	}
	return t
}

func (t *Trimmed) append(b []byte) []byte {
	b = binary.AppendVarint(b, t.EndedAt)
	b = binary.AppendVarint(b, t.Until)
	return append(b, byte(t.Cause))
}

func readTrimmed(r *Reader) *Trimmed {
	return &Trimmed{EndedAt: r.varint(), Until: r.varint(), Cause: TrimCause(r.Byte())}
}
