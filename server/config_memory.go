package server

import (
	"math"
	"sync"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// roomyMemory is the memory for which the defaults are made.
const roomyMemory = 4 << 30

// memoryLimit is read once, so that a reload finds the same defaults as the start did.
var memoryLimit = sync.OnceValue(func() int64 {
	limit, err := memlimit.FromCgroup()
	if err != nil {
		return 0 // There is no limit, or no cgroup to read it from.
	}
	return int64(min(limit, math.MaxInt64))
})

// MemoryLimit returns the bytes to which its cgroup limited the process at the start, or 0 if there is no limit.
func MemoryLimit() int64 { return memoryLimit() }

// fitMemory shrinks the defaults in proportion to a memory limit below roomyMemory. The floors leave room for a request
// of the largest size.
func (c *Config) fitMemory(limit int64) {
	if limit <= 0 || limit >= roomyMemory {
		return
	}
	shrink(&c.Connections.MemoryBytes, limit, 32<<20)
	shrink(&c.Connections.MemoryBytesEach, limit, 16<<20)
	shrink(&c.Limits.InFlightBytes, limit, 32<<20)
	shrink(&c.Storage.InFlightBytes, limit, 32<<20)
	shrink(&c.Storage.BlockCacheBytes, limit, 4<<20)
	shrink(&c.Storage.MemtableBytes, limit, 4<<20)
	shrink(&c.Matching.MemoryBytes, limit, 16<<20)
	shrink(&c.Matching.WindowBytes, limit, 2<<20)
	shrink(&c.Matching.PendingBytes, limit, 4<<20)
}

// shrink scales a size, in whole MiB.
func shrink[T int | int64](size *T, limit int64, floor T) {
	*size = max(T(int64(*size>>20)*limit/roomyMemory)<<20, floor)
}
