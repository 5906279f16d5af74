// Package taskid makes the IDs of tasks: UUIDs of version 7 that increase strictly within a process.
package taskid
