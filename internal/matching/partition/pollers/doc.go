// Package pollers is the part of a partition that remembers which workers have polled, which kinds they handle, and how
// many attempts they end. It serves explanations, forecasts and lists; matching does not depend on it. All times are on the
// monotonic clock, in nanoseconds.
package pollers
