// Package patch generates the changes to Go's runtime that the simulator needs, as texts for the flag -overlay of go build.
//
// Package testing/synctest gives a program virtual time. The patch adds the rest:
//
//   - A goroutine that waits for a mutex does not keep time from advancing.
//   - One seeded generator decides all that is random: the order of goroutines, of a select's cases, of equal timers and of maps,
//     and the output of math/rand and crypto/rand. A goroutine is preempted only after it has locked thousands of mutexes in a row.
//   - Goroutines and timers belong to a process, which can be paused and has its own clocks.
//
// The additions are in runtime.go.txt, and the edits only call them. The toolchain's own files are never changed. A program with
// the patch has no secure randomness and no real clock, so it is good for nothing else.
package patch
