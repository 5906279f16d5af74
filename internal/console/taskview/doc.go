// Package taskview prepares what a task carries for reading: its attempts as a track, its payload, and the values in its
// errors. It returns plain text in pieces and never markup, so escaping stays with the templates.
package taskview
