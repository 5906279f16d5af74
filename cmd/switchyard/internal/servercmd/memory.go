package servercmd

import (
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"

	"github.com/switchyard-dev/switchyard/server"
)

// limitHeap makes Go collect garbage before the cgroup runs out of memory, unless GOMEMLIMIT says when. The remaining
// quarter is for what Go does not count: sockets, dirty pages and, with cgo, the store's caches.
func limitHeap(cfg server.Config, logger *slog.Logger) {
	limit := server.MemoryLimit()
	if limit == 0 {
		return
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(limit / 4 * 3)
	}
	logger.Info("memory is limited by the cgroup", "limit_bytes", limit, "go_limit_bytes", debug.SetMemoryLimit(-1),
		"connections_memory_bytes", cfg.Connections.MemoryBytes)
}

// leastHeap is how far the heap may always grow. Go would collect a small heap several times a second, and so delay more than one
// request in a hundred.
const leastHeap = 32 << 20

// paceCollections applies leastHeap from now on, unless GOGC says when to collect.
var paceCollections = sync.OnceFunc(func() {
	if os.Getenv("GOGC") == "" {
		setGCPercent()
	}
})

// setGCPercent runs again after each collection.
func setGCPercent() {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	debug.SetGCPercent(gcPercent(live[0].Value.Uint64()))
	runtime.AddCleanup(new(*byte), func(struct{}) { setGCPercent() }, struct{}{})
}

// gcPercent lets a heap with so many live bytes double, or reach leastHeap.
func gcPercent(live uint64) int {
	// Go scales its own minimum of 4 MiB by the percentage too.
	return max(100, int(100*leastHeap/max(live, 4<<20))-100)
}
