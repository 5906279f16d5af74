// Package testclock is the clock of a server for tests: the machine's clock, shifted to where the test has started
// and advanced it.
//
// It keeps running between advances, because a partition also measures pauses of a millisecond with it, which would
// otherwise never end. Tasks follow it. Raft, the network, the waits of polls, credentials and metrics do not.
package testclock
