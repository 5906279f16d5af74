// Package kindstats has the hourly statistics of each kind of task. A Counter is the part of a partition that keeps them. The
// rest sums them, and finds the hour since which a kind is slower or fails more.
package kindstats
