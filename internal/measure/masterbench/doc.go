//go:build linux

// Command masterbench checks that three real nodes keep a healthy master, and measures how soon they replace a lost one.
// Its arguments name the scenarios, and by default all of them run:
//
//	import   a bulk import at full speed
//	pauses   ordinary load, while the master, both replicas or all nodes pause for up to 0.7 s
//	busy     ordinary load beside eight processes that keep the cores busy
//	kill     the time until all partitions take adds after the master's process is killed
//	silence  the same after it is frozen, like a machine that has fallen silent
//
// The first three fail if there is an election.
//
//	make bench-master
package main
