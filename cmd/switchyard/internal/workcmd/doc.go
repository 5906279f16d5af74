// Package workcmd has the work command, which runs a program for each task, or posts it to a URL.
package workcmd
