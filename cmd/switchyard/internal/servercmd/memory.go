package servercmd

import (
	"log/slog"
	"os"
	"runtime/debug"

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
