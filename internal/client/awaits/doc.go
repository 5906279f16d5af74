// Package awaits lets any number of callers wait for the ends of tasks, in shared long polls.
package awaits
