//go:build !simulation

package process

import "time"

const needsPatch = "this program needs the simulator's runtime; use make simulate"

// A Process is a set of goroutines, which includes all that they start. The zero value is ready to use.
type Process struct {
	// Wall and Monotonic are the nanoseconds by which its clocks are ahead.
	Wall, Monotonic int64
	// Turns counts how often its goroutines were scheduled.
	Turns int64
}

// Run calls f in virtual time, with all randomness drawn from the seed. f must end the program.
func Run(seed uint64, f func()) { panic(needsPatch) }

// Collect collects garbage, which never happens otherwise. Only one goroutine may call it.
func Collect() { panic(needsPatch) }

// Now returns the time since Run was called. Unlike time.Now, it is the same in all processes.
func Now() time.Duration { panic(needsPatch) }

// Go starts a goroutine in the process.
func (*Process) Go(f func()) { panic(needsPatch) }

// Pause keeps its goroutines from running. A process that is never resumed is as good as killed.
func (*Process) Pause() { panic(needsPatch) }

// Resume undoes Pause.
func (*Process) Resume() { panic(needsPatch) }

// Goroutines counts those of the process.
func (*Process) Goroutines() int { panic(needsPatch) }
