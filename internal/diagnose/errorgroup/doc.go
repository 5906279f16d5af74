// Package errorgroup decides which failures are the same. It is pure: texts and times go in, groups come out.
//
//	headline.go   which part of an error counts: not its stack trace
//	pattern.go    takes numbers, ids, addresses and quoted names out of that; what is left identifies the group
//	words.go      tells such values from words
//	names.go      which quoted names are part of the program, and tell one bug from another
//	tally.go      counts the tasks of each group, in bounded memory
//	status.go     whether a group is still failing, quiet, resolved or ignored
//
// No group is stored. They are computed from the last errors of the tasks that exist, so they cannot disagree with
// these. Only the marks of operators are stored, by the ID of the group. A change to the rules gives some groups new IDs
// and would lose their marks, so it needs a migration; the IDs in the tests show when that happens.
package errorgroup
