package cli

import (
	"runtime"
	"runtime/metrics"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestCollections_comeSoonerAsTheHeapFillsWithCaches(t *testing.T) {
	t.Setenv("GOGC", "")
	PaceCollections()
	cache := make([]byte, 2*ampleGrowth)
	await.True(t, "a lower percentage", func() bool {
		runtime.GC()
		sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64() <= 50
	})
	runtime.KeepAlive(cache)
}

func TestGCPercent_followsTheWorkOfACollection(t *testing.T) {
	for _, c := range []struct {
		liveMiB, scannedMiB int64
		want                int
	}{
		{0, 0, 700}, {8, 8, 300}, {16, 1, 100}, {64, 1, 100}, {256, 10, 25}, {256, 128, 50}, {256, 300, 100}, {1 << 20, 1, 10},
	} {
		if got := gcPercent(c.liveMiB<<20, c.scannedMiB<<20); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
