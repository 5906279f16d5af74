package servercmd

import (
	"runtime"
	"runtime/metrics"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestCollections_waitForASmallHeapToGrowButLetALargeOneOnlyDouble(t *testing.T) {
	t.Setenv("GOGC", "")
	paceCollections()
	percent := func() uint64 {
		runtime.GC()
		sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	large := make([]byte, leastHeap)
	await.True(t, "Go's own pace", func() bool { return percent() == 100 })
	runtime.KeepAlive(large)

	for live, want := range map[uint64]int{0: 700, 4 << 20: 700, 8 << 20: 300, 16 << 20: 100, 1 << 40: 100} {
		if got := gcPercent(live); got != want {
			t.Errorf("%d live bytes may grow by %d %%, want %d", live, got, want)
		}
	}
}
