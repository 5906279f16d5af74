// Package coalesce lets the adds and results of many goroutines travel in shared requests, without delaying one that
// is alone.
package coalesce
