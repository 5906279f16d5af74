// Package limits makes the calls by which partitions share the limits of a whole queue: rate.go those of package
// allowance, and concurrency.go those of package slots.
package limits
