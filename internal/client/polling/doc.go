// Package polling has a worker's decisions about its polls: which queue is next (Turns), how long a poll may wait
// (Wait), and how old its answer may be (Pulse). The caller passes the time in.
package polling
