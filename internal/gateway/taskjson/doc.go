// Package taskjson reads the requests and writes the responses of add, poll, complete, extend and record as JSON, without reflection.
//
// It is a shortcut, and has no errors of its own. Whatever is rare or wrong, it declines, and the caller uses the generic codec of
// package gateway instead. For everything else it gives the same result as that codec; fuzz tests there compare the two.
package taskjson
