// Package workcmd has the work command, which runs a program for each task.
package workcmd
