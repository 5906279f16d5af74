//go:build linux

// Command backupbench measures backups and restores of real processes: what a backup costs producers, how large the next one
// is, and how much memory the commands take. docs/design/benchmarks.md has the results.
//
//	make bench-backup
package main
