// Package tasklog sends the lines of a task's log in batches, without ever making their writer wait.
package tasklog
