// Package kindstats sums the hourly statistics of a kind of task, and finds the hour since which it is slower or fails more.
package kindstats
