// Package pace waits between attempts. Package retry computes pauses but has no clock and no
// random numbers; this package adds both, for the adapters and for loops that repeat a call
// until it succeeds or its context ends:
//
//	pause := pace.Jittered(5*time.Millisecond, time.Second)
//	for {
//		if err := call(ctx); !temporary(err) || !pause.Sleep(ctx) {
//			return err
//		}
//	}
//
// For requests, use [Call] instead: it adds a budget and metrics to such a loop.
package pace
