//go:build linux

// Command faults runs clusters of real processes, injects faults, and checks the results that
// clients saw. docs/design/reliability.md describes the tests.
//
//	make chaos SCENARIO=stale SEED=7 RUNS=10
//	make chaos SCENARIO=failover ENGINE=postgres
//
// Every run has its own cluster on loopback addresses, and producers and workers that use one
// queue. For some seconds, the run injects faults that are determined by the seed. Then all faults
// end. Every node must now serve calls, all acknowledged tasks must be delivered soon, and the
// members of the store must have the same rows. Finally, internal/test/history checks all answers
// that clients received. If something is wrong, the program prints it, together with the directory
// that has the logs and the history. A run that reaches its time limit fails as timed out.
//
// With -shop, the load is the application in examples/shop instead, on a secure cluster with default
// settings, and internal/test/shop/audit judges what its customers got. The files shop*.go do that.
//
//	make shop SHOP=django FAULTS=pauses SEED=7
package main
