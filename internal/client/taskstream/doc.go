// Package taskstream sends what a handler writes to its streams, in batches. It drops nothing: a writer waits for room, and learns of errors.
package taskstream
