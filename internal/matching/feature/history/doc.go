// Package history removes results and completed tasks whose time is over. rules.go decides and does no I/O; forget.go is the
// background job.
//
// A result stays for as long as a dependent of its task has not ended. Package dependrules leaves a rows.ResultReader for each
// dependent, and the job looks these up when the result is due, and again from time to time. So the end of a dependent costs
// nothing, and no message can be lost.
//
// partition/kept.go keeps the tasks, in the formats of rows/kept.go and rows/history.go. Package eviction removes them early
// when disks are low on space.
package history
