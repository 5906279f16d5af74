package bubble

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// Test is [synctest.Test], on one thread if the race detector is on. The detector keeps one state for all timers of a
// bubble, and crashes when two threads fire them at once; see https://go.dev/issue/78156.
func Test(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if tier.RaceDetector {
		enter()
		defer leave()
	}
	synctest.Test(t, test)
}

// Parallel tests have several bubbles at once. The last one to end gives the threads back.
var (
	mu      sync.Mutex
	open    int
	threads int
)

func enter() {
	mu.Lock()
	defer mu.Unlock()
	open++
	if open == 1 {
		threads = runtime.GOMAXPROCS(1)
	}
}

func leave() {
	mu.Lock()
	defer mu.Unlock()
	open--
	if open == 0 {
		runtime.GOMAXPROCS(threads)
	}
}

// WithEmptyPools is Test for code that keeps timers or channels in a sync.Pool. They must not enter or leave the bubble, so no
// other test may run meanwhile.
func WithEmptyPools(t *testing.T, test func(*testing.T)) {
	t.Helper()
	emptyPools()
	defer emptyPools()
	Test(t, test)
}

func emptyPools() {
	runtime.GC()
	runtime.GC()
}
