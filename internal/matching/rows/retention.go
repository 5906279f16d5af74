package rows

import "encoding/binary"

// Releases before feature.History kept only completed tasks, and only on request. All that is kept beyond that is *extra*: it is
// evicted first, and counts towards no quota, so that it never costs an application an add.

// RetentionFlags say which parts of a kept task are extra, and how it is counted. The numbers are on disk.
type RetentionFlags uint8

const (
	// ExtraBody covers the body, the attempts and the journal.
	ExtraBody RetentionFlags = 1 << iota
	// ExtraResult marks a result that has outlasted its own time.
	ExtraResult
	// ResultFollowsBody says that the result becomes extra when its time is over, because nobody has set keep_result.
	ResultFollowsBody
	// MayHaveArchive says that the task may have earlier attempts.
	MayHaveArchive
	// Unmeasured says that JournalSize and ArchiveSize have yet to be read. The partition knows neither when a task ends.
	Unmeasured
	// Emptied says that neither a body nor a result is left, and that KeptCounts.Emptied counts it. It needs feature.HistoryReach.
	Emptied
)

// Retention is what feature.History adds to a kept task.
type Retention struct {
	Ending Ending // as in the row of its id
	Flags  RetentionFlags
	// JournalSize is set only beside ExtraBody. An archive is always extra.
	JournalSize, ArchiveSize int64
}

// Has reports whether a flag is set.
func (r Retention) Has(flag RetentionFlags) bool { return r.Flags&flag != 0 }

// Retention returns the zero value for a task that an earlier release has kept, and for nil.
func (k *Kept) Retention() Retention {
	if k == nil {
		return Retention{}
	}
	value, _ := k.Extensions.Get(tagRetention)
	r := Reader{Rest: value}
	return Retention{Ending(r.Byte()), RetentionFlags(r.Byte()), r.varint(), r.varint()}
}

// SetRetention replaces what Retention returns.
func (k *Kept) SetRetention(r Retention) {
	if r == k.Retention() {
		return
	}
	var value []byte
	if r != (Retention{}) {
		value = binary.AppendVarint([]byte{byte(r.Ending), byte(r.Flags)}, r.JournalSize)
		value = binary.AppendVarint(value, r.ArchiveSize)
	}
	k.Extensions = k.Extensions.With(tagRetention, value)
}

// KeptSizes is what a kept task adds to Meta.Bytes, KeptCounts.BodyBytes and KeptCounts.ExtraBytes.
type KeptSizes struct{ Total, Body, Extra int64 }

// Sizes returns the task's share in the counts of its partition. A journal is in Meta.Bytes on its own account.
func (k *Kept) Sizes() KeptSizes {
	r := k.Retention()
	s := KeptSizes{Total: k.BodySize + k.ResultSize + r.ArchiveSize, Extra: r.JournalSize + r.ArchiveSize}
	if r.Has(ExtraBody) {
		s.Extra += k.BodySize
	} else {
		s.Body = k.BodySize
	}
	if r.Has(ExtraResult) {
		s.Extra += k.ResultSize
	}
	return s
}

// LimitedBytes returns the task's share in KeptCounts.LimitedBytes. k may be nil.
func (k *Kept) LimitedBytes() int64 {
	if k == nil {
		return 0
	}
	sizes := k.Sizes()
	return sizes.Body + sizes.Extra
}

// ResultDue returns when the result has to be looked at in ResultIndex, or 0.
func (k *Kept) ResultDue() int64 {
	if !k.HasResult() || k.Retention().Has(ExtraResult) {
		return 0
	}
	return max(k.ResultUntil, k.RecheckAt)
}

// ResultKeptUntil returns when the result goes, unless it is evicted before or a dependent still needs it.
func (k *Kept) ResultKeptUntil() int64 {
	if k.Retention().Has(ResultFollowsBody) {
		return max(k.ResultUntil, k.BodyUntil)
	}
	return k.ResultUntil
}

// Measure returns the sizes of the task's journal and of its archive.
func (k *Kept) Measure(v View, uid uint64) (journal, archive int64, err error) {
	head := Journal{Seq: k.Seq}
	if _, err := Get(v, uid, &head); err != nil {
		return 0, 0, err
	}
	row, _, err := v.Get(SpaceHistory, archiveKey(uid, k.Seq))
	return head.Size(), int64(len(row)), err
}

// QuotaBytes returns the bytes that count towards the quota of the partition's namespace.
func (m *Meta) QuotaBytes() int64 { return max(m.Bytes-m.Kept.ExtraBytes, 0) }
