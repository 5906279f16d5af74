package rows

import (
	"cmp"
	"encoding/binary"
	"time"

	"github.com/switchyard-dev/switchyard/api"
)

// StatsHours is for how many hours the statistics of kinds are stored.
const StatsHours = api.KindStatsHours

// HourOf returns the hours since 1970 of a time in unix nanoseconds.
func HourOf(at int64) int64 { return max(at, 0) / int64(time.Hour) }

// KindCounts counts the runs of a kind of task that have ended in some period. Times are in microseconds.
type KindCounts struct {
	// Runs includes those that have ended at a wait. Dead counts the failed attempts after which there was no other.
	Runs, Completed, Failed, Dead int64
	RunTime, LongestRun           int64
	WaitTime, LongestWait         int64
}

func (c *KindCounts) numbers() [8]*int64 {
	return [...]*int64{&c.Runs, &c.Completed, &c.Failed, &c.Dead, &c.RunTime, &c.LongestRun, &c.WaitTime, &c.LongestWait}
}

// Add adds the counts of another period or partition.
func (c *KindCounts) Add(o KindCounts) {
	c.Runs += o.Runs
	c.Completed += o.Completed
	c.Failed += o.Failed
	c.Dead += o.Dead
	c.RunTime += min(o.RunTime, Never-c.RunTime)
	c.WaitTime += min(o.WaitTime, Never-c.WaitTime)
	c.LongestRun = max(c.LongestRun, o.LongestRun)
	c.LongestWait = max(c.LongestWait, o.LongestWait)
}

// KindHour is a row of statistics.
type KindHour struct {
	Hour int64
	// Origin is 0, or in a root the uid of the retired partition from which the row was copied.
	Origin uint64
	// Kind is empty for those beyond the limit.
	Kind string
	KindCounts
}

func (h *KindHour) appendKey(b []byte, uid uint64) []byte {
	b = binary.BigEndian.AppendUint32(appendHistoryKey(b, uid, historyStats), uint32(h.Hour))
	return append(binary.BigEndian.AppendUint64(b, h.Origin), h.Kind...)
}

func (h *KindHour) decode(key, value []byte) error {
	k := Reader{Rest: key[historyPrefix:]}
	h.Hour = int64(k.U32())
	h.Origin = k.U64()
	h.Kind = string(k.Rest)
	r := Reader{Rest: value}
	if k.Bad || r.Byte() != FormatV1 {
		return Corrupt("statistics of a kind")
	}
	for _, n := range h.numbers() {
		*n = r.varint()
	}
	r.lastExtensions()
	return r.end("statistics of a kind")
}

// PutKindHour writes a row of statistics. Most batches have one, so it encodes in place.
func (b *Batch) PutKindHour(uid uint64, h *KindHour) {
	k := b.Op(OpPut, SpaceHistory)
	b.Args = h.appendKey(b.Args, uid)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = append(b.Args, FormatV1)
	for _, n := range h.numbers() {
		b.Args = binary.AppendVarint(b.Args, *n)
	}
	b.EndValue(v)
}

// DeleteKindHours deletes the statistics before an hour.
func (b *Batch) DeleteKindHours(uid uint64, before int64) {
	k := b.Op(OpDeleteRange, SpaceHistory)
	b.Args = appendHistoryKey(b.Args, uid, historyStats)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = (&KindHour{Hour: max(before, 0)}).appendKey(b.Args, uid)
	b.EndValue(v)
}

// ReadKindHours returns up to limit rows, from the key of one up to but excluding the key of another. next is the row after
// them, or nil.
func ReadKindHours(v View, uid uint64, from, to KindHour, limit int) (page []KindHour, next *KindHour, err error) {
	var bad error
	err = v.Scan(SpaceHistory, from.appendKey(nil, uid), to.appendKey(nil, uid), false, func(key, value []byte) bool {
		var h KindHour
		bad = h.decode(key, value)
		if len(page) == limit {
			next = &h
			return false
		}
		page = append(page, h)
		return bad == nil
	})
	return page, next, cmp.Or(err, bad)
}

// Kind returns the kind of a task from the extensions of its lease, or "".
func (e Extensions) Kind() string { return e.text(tagKind) }

// WithKind returns the extensions of a lease with the kind of its task, so that a later owner can count the run.
func (e Extensions) WithKind(kind string) Extensions { return e.withText(tagKind, kind) }
