package coalesce

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// recorder is a batcher of numbers whose requests end when told.
type recorder struct {
	Batcher[int]
	group   Group
	mu      sync.Mutex
	batches [][]int
	end     chan struct{}
}

func newRecorder(limits Limits) *recorder {
	r := &recorder{end: make(chan struct{})}
	r.Batcher = Batcher[int]{Limits: limits, Running: &r.group, Send: func(batch []int) {
		r.mu.Lock()
		r.batches = append(r.batches, slices.Clone(batch))
		r.mu.Unlock()
		<-r.end
	}}
	return r
}

func (r *recorder) sent() [][]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.batches)
}

func (r *recorder) stop() {
	close(r.end)
	r.group.Wait()
}

func TestSharer_aLoneItemIsCarriedByItsCaller(t *testing.T) {
	r := newRecorder(Limits{Tasks: 10, Bytes: 1000, Requests: 2})
	defer r.stop()
	for range 3 {
		if !r.Submit(1, 1, 10, true) {
			t.Fatal("a lone item was handed to another goroutine")
		}
		r.Landed(1)
	}
	if !r.Idle() || len(r.sent()) != 0 {
		t.Error("something was sent by another goroutine")
	}
}

func TestSharer_whatArrivesMeanwhileTravelsTogether(t *testing.T) {
	r := newRecorder(Limits{Tasks: 100, Bytes: 1000, Requests: 1})
	defer r.stop()
	if !r.Submit(0, 1, 1, true) {
		t.Fatal("not carried")
	}
	for i := 1; i <= 5; i++ {
		if r.Submit(i, 1, 1, true) {
			t.Fatal("a second request beside the one allowed")
		}
	}
	r.Landed(1)
	await.True(t, "one request with all five", func() bool { return len(r.sent()) == 1 })
	if got := r.sent()[0]; !slices.Equal(got, []int{1, 2, 3, 4, 5}) {
		t.Errorf("sent %v", got)
	}
}

func TestSharer_keepsToItsLimits(t *testing.T) {
	for name, c := range map[string]struct {
		limits Limits
		bytes  int
		want   []int
	}{
		"tasks":                     {Limits{Tasks: 4, Bytes: 1000, Requests: 1}, 1, []int{4, 4, 2}},
		"bytes":                     {Limits{Tasks: 100, Bytes: 30, Requests: 1}, 10, []int{3, 3, 3, 1}},
		"items over the limit each": {Limits{Tasks: 100, Bytes: 5, Requests: 1}, 10, []int{1, 1, 1, 1, 1, 1, 1, 1, 1, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRecorder(c.limits)
			if !r.Submit(-1, 1, c.bytes, true) {
				t.Fatal("not carried")
			}
			for i := range 10 {
				r.Submit(i, 1, c.bytes, true)
			}
			r.Landed(1)
			close(r.end)
			await.True(t, "all is sent", r.Idle)
			r.group.Wait()
			var sizes []int
			next := 0
			for _, batch := range r.sent() {
				sizes = append(sizes, len(batch))
				for _, i := range batch {
					if i != next {
						t.Errorf("got %d after %d", i, next-1)
					}
					next++
				}
			}
			if !slices.Equal(sizes, c.want) {
				t.Errorf("requests of %v, want %v", sizes, c.want)
			}
		})
	}
}

func TestSharer_aSecondRequestStartsOnlyIfItPays(t *testing.T) {
	const flying = 10
	for name, c := range map[string]struct {
		tasks, bytes int
		want         bool
	}{
		"fewer tasks":     {5, 100, false},
		"as many":         {10, 100, false},
		"twice as many":   {20, 100, true},
		"many bytes":      {1, bulkBytes, true},
		"one, not so big": {1, bulkBytes - 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRecorder(Limits{Tasks: 1000, Bytes: 1 << 20, Requests: 2})
			defer r.stop()
			if !r.Submit(0, flying, 1, true) {
				t.Fatal("not carried")
			}
			if got := r.Submit(1, c.tasks, c.bytes, true); got != c.want {
				t.Errorf("second request: %v, want %v", got, c.want)
			}
			if c.want && r.Submit(2, 1000, 1<<20, true) {
				t.Error("a third request beside the two allowed")
			}
		})
	}
}

func TestSharer_withdrawnItemsAreNotSent(t *testing.T) {
	r := newRecorder(Limits{Tasks: 100, Bytes: 1000, Requests: 1})
	defer r.stop()
	r.Submit(0, 1, 1, true)
	for i := 1; i <= 3; i++ {
		r.Submit(i, 1, 1, true)
	}
	two := func(i int) bool { return i == 2 }
	if !r.Withdraw(two) {
		t.Fatal("a waiting item could not be withdrawn")
	}
	if r.Withdraw(two) {
		t.Fatal("withdrawn twice")
	}
	r.Landed(1)
	await.True(t, "the request is on its way", func() bool { return len(r.sent()) == 1 })
	if got := r.sent()[0]; !slices.Equal(got, []int{1, 3}) {
		t.Errorf("sent %v", got)
	}
	if r.Withdraw(func(i int) bool { return i == 1 }) {
		t.Error("an item on its way was withdrawn")
	}
}

func TestBatcher_stopsGatheringWhenTheClockStandsStill(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRecorder(Limits{Tasks: 10, Bytes: 1000, Requests: 1, Gather: true})
		defer r.stop()
		require.True(t, r.Submit(0, 1, 10, true))
		r.Submit(1, 1, 10, false)
		r.Submit(2, 1, 10, false)
		r.Landed(1)
		time.Sleep(time.Second)
		// The batcher waits in vain for the two callers to come back.
		r.Submit(3, 1, 10, false)
		r.end <- struct{}{}
		time.Sleep(time.Second)
		require.Equal(t, [][]int{{1, 2}, {3}}, r.sent())
	})
}
