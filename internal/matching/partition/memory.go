package partition

import "github.com/switchyard-dev/switchyard/internal/matching/partition/timers"

// These are estimates of what takes memory, in bytes.
const (
	// EmptyBytes is a partition without tasks, with all that its node keeps for it.
	EmptyBytes = 12 << 10

	idBytes    = 48
	keyBytes   = 160
	leaseBytes = 256
	timerBytes = 128
)

// bytes estimates the memory of the partition. It is called in every turn, so each term must be cheap.
func (c *Partition) bytes() int64 {
	n := EmptyBytes + c.ready.Bytes() + c.schedules.bytes
	n += idBytes*(len(c.ids.cur)+len(c.ids.prev)) + keyBytes*(c.keys.Len()+c.ready.Keys()+c.kindStats.Len())
	n += leaseBytes*c.leases.len() + c.leases.bodyBytes + timerBytes*(c.timers.Len(timers.Delays)+c.timers.Len(timers.Pauses))
	n += c.unique.Bytes()
	for _, b := range c.free {
		n += cap(b.Args)
	}
	return int64(n)
}
