// Package plan draws a cluster, a load and a list of faults from a seed.
//
// Each plan has only a few kinds of fault and some of the features, because a run that has everything rarely repeats any one
// combination. Faults come in episodes of up to three, within seconds of each other, and often just after an election or amid a
// burst of adds, when the members' logs differ.
package plan
