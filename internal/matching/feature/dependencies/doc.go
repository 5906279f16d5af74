// Package dependencies does the reads, calls and background work for tasks that wait for others. Package dependrules makes the
// decisions: add.go registers a new task with its parents, dependents.go applies their notes, follow.go acts on
// the outcomes of tasks, and losses.go keeps a redrive from overtaking them.
//
// partition/dependencies.go holds and releases the tasks, and rows/dependencies.go has the formats.
package dependencies
