//go:build linux

// Command backupbench measures backups and restores of real processes: what a backup costs producers, how large the next one
// is, and how much memory the commands take.
//
//	make bench-backup
package main
