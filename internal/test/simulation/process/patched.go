//go:build simulation

package process

import (
	"runtime"
	"time"
)

// Process is documented in unpatched.go, like the rest of this file.
type Process = runtime.SimProcess

func Run(seed uint64, f func()) { runtime.SimRun(seed, f) }

func Collect() { runtime.SimCollect() }

func Now() time.Duration { return time.Duration(runtime.SimTime()) }
