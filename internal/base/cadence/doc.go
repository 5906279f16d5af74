// Package cadence makes the periodic loops of a process wake together. Waking an idle process costs more than what most
// of them do. Processes are not in step with each other, so the nodes of a cluster do not all call at once.
package cadence
