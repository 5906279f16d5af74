// Package hotpath guards the paths of add, poll and complete in a real node: no answer comes before its sync, and a request stays
// within its budget of allocations. Its tests run without the race detector, which allocates.
package hotpath
