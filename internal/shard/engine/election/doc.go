// Package election decides who should be the master of a Raft group. It does no I/O and reads no clock, and its types are not
// safe for concurrent use. Safety rests on Raft alone: these rules only decide when an election begins, and whom it favours.
//
//	links.go     whom a member calls to test its links, and what it reports
//	fitness.go   which member is fitter to be the master
//	tenure.go    when a master gives way to a fitter member
package election
