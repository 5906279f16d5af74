// Package reach decides what follows when nodes that gossip lists cannot call each other. It does no I/O and reads no clock.
//
// Each node gossips a [Report], which its [Tracker] makes. A link counts as broken only when its caller has said so, and the
// callee has seen that claim stand for a while and confirmed it. A node that is dead, paused or restarting confirms nothing, so
// it is left to gossip.
//
// [Ring] depends only on the reports, so nodes that have heard the same gossip agree. Changing it takes a feature level.
package reach
