package cli

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// Go lets the heap double between collections. That is too little for a small heap and too much for a large one.
const (
	// leastHeap is how far the heap may always grow. Several collections a second would delay more than one request in a hundred.
	leastHeap = 32 << 20
	// ampleGrowth is enough unless a collection has more than that to scan. Without cgo, the store's caches are part of the heap,
	// and they hold no pointers.
	ampleGrowth = 64 << 20
)

// PaceCollections applies these limits from now on, unless GOGC says when to collect.
var PaceCollections = sync.OnceFunc(func() {
	if os.Getenv("GOGC") == "" {
		setGCPercent()
	}
})

// setGCPercent runs again after each collection.
func setGCPercent() {
	s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}}
	metrics.Read(s)
	debug.SetGCPercent(gcPercent(int64(s[0].Value.Uint64()), int64(s[1].Value.Uint64())))
	runtime.AddCleanup(new(*byte), func(struct{}) { setGCPercent() }, struct{}{})
}

// gcPercent says how much a heap may grow, given its live bytes and those that a collection has to scan.
func gcPercent(live, scanned int64) int {
	live = max(live, 4<<20) // Go scales its own minimum by the percentage too.
	growth := max(leastHeap-live, min(live, max(ampleGrowth, scanned)))
	return int(max(100*growth/live, 10))
}
