package pace

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestPause_growsUntilItsLongestAndBeginsAnew(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := Doubling(time.Second, 5*time.Second)
		var took []time.Duration
		for i := range 6 {
			if i == 5 {
				p.Reset()
			}
			start := time.Now()
			if !p.Sleep(t.Context()) {
				t.Fatal("the context has not ended")
			}
			took = append(took, time.Since(start))
		}
		if want := []time.Duration{1e9, 2e9, 4e9, 5e9, 5e9, 1e9}; !slices.Equal(took, want) {
			t.Errorf("pauses of %v, want %v", took, want)
		}
	})
}

func TestSleep_endsWithTheContext(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		if Sleep(ctx, time.Minute) || time.Since(start) != time.Second {
			t.Errorf("it slept for %v", time.Since(start))
		}
	})
}

func TestJittered_keepsAtLeastHalfOfEachPause(t *testing.T) {
	p := Jittered(time.Second, time.Second)
	seen := map[time.Duration]bool{}
	for range 100 {
		d := p.Next()
		if seen[d] = true; d < time.Second/2 || d > time.Second {
			t.Fatalf("a pause of %v", d)
		}
	}
	if len(seen) == 1 {
		t.Error("all pauses are equal")
	}
}

func TestPause_doesNotAllocate(t *testing.T) {
	if n := testing.AllocsPerRun(100, func() { p := Jittered(1, 9); p.Next() }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
