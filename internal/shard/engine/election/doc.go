// Package election decides who stands for election in a Raft group, and who yields. It does no I/O and reads no clock, and its
// types are not safe for concurrent use. Safety rests on Raft alone: these rules only decide when an election begins, and whom
// it favours.
//
//	contact.go   when a replica gives up on its master
//	voter.go     who gets a pre-vote, and who stands
//	pace.go      how long an election may take
//	links.go     whom a member calls to test its links, and what it reports
//	health.go    what a member says of its disk and its clock
//	fitness.go   which member is fitter to be the master
//	tenure.go    when a master gives way to a fitter member
//
// The scripts in testdata show the rules at work.
package election
