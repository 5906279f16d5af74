// Package mutant reads faults that the program once had, or ones like them, as edits that put them back. Tests must catch each,
// or that they find nothing in the program as it is proves nothing.
//
// A mutant is a text: comments, the scenario that is for it, an expression that fits what that says when it catches it, and the
// edits. They look like those of diff, without places:
//
//	# What goes wrong.
//	scenario: repeat
//	shows: lost
//
//	file: internal/matching/add.go
//	 a line that stays
//	-one that goes
//	+one that comes
//
// A fault that scenarios meet too rarely names a package and a test instead, which must fail with such output:
//
//	test: internal/cluster/upgrade TestFinish_waitsOutAnElectionButNotAnOutage
//
// One that the simulator must find too, without being aimed at it, has the line "simulator: finds".
package mutant
