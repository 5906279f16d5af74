// Package world carries out a plan: it runs real nodes and clients on a network and disks in memory, injects the faults, and judges
// what happens.
//
// Safety is judged at the end by package history. Liveness is judged throughout by probes (liveness.go), and the use of resources
// once a second (limits.go).
//
// It needs package process, under which one goroutine runs at a time, until it waits. So its own state has no locks.
package world
