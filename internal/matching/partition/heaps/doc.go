// Package heaps lets container/heap work on a slice of any type.
package heaps
