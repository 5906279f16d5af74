package steps

import (
	"bytes"
	"context"
	"runtime"
	"runtime/metrics"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

// A handler's goroutines are its own, so the run can only observe them.

type goroutineID string

const (
	noGoroutine      goroutineID = ""
	handlerGoroutine goroutineID = "handler"
)

// goroutine identifies the calling goroutine.
func (r *run) goroutine() goroutineID {
	if r.InHandler() {
		return handlerGoroutine
	}
	var header [40]byte // "goroutine 17 [running]:"
	id, _, _ := bytes.Cut(header[:runtime.Stack(header[:], false)], []byte("["))
	return goroutineID(id)
}

// yieldBudget, and a twentieth of its age, is how much time a run may spend in yield.
const yieldBudget = 400 * time.Millisecond

// yield lets the goroutine that has got the last outcome act on it, so that a race has the winner that is recorded. It returns once no
// other goroutine can run. In a busy process that may never be, so it also has a limit. The caller holds mu.
func (r *run) yield() {
	const spins, pause = 8, 100 * time.Microsecond
	began := time.Now()
	limit := min(yieldBudget+began.Sub(r.began)/20-r.yielded, yieldBudget) / 8
	r.unlocked(func() {
		runtime.Gosched()
		for try := 0; time.Since(began)+pause < limit && othersCanRun(); try++ {
			if try < spins {
				runtime.Gosched()
			} else {
				pace.Sleep(context.Background(), pause)
			}
		}
	})
	r.yielded += time.Since(began)
}

func othersCanRun() bool {
	samples := []metrics.Sample{{Name: "/sched/goroutines/running:goroutines"}, {Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(samples)
	var count uint64
	for _, s := range samples {
		if s.Value.Kind() != metrics.KindUint64 {
			return true
		}
		count += s.Value.Uint64()
	}
	return count > 1
}
