//go:build linux

// Command resultbench measures results on a real server process: how soon a caller gets one, what a waiting caller costs, and
// what kept results take in memory and on disk.
//
//	make bench-results
package main
