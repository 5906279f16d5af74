// Package safejson makes JSON safe to show on a terminal. Go's encoders let C1 controls and bidirectional marks through, with
// which a client could change what an operator sees.
package safejson
