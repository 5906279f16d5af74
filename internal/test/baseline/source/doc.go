// Package source reads from the source code what a running program shows only at times: all fields of the JSON that a
// command can print, and the types of metrics that have no series yet.
package source
