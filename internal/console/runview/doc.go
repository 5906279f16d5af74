// Package runview arranges the journal and the log of a task for a page. It does no I/O and reads no clock, and all its
// texts are plain.
package runview
