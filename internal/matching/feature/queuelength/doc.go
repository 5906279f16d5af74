// Package queuelength enforces the limits on how many tasks a queue keeps. length.go refuses adds at max_length, and trim.go
// removes the oldest tasks for drop_oldest, dead_max_count and dead_max_age. Package lengthrules says what a limit of the queue
// means for each partition.
//
// partition/bounds.go applies those limits.
package queuelength
