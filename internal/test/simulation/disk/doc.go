// Package disk is a file system in memory for tests in virtual time. It can be slow, fill up, fail and lose power.
//
// A power cut keeps what was synced. Each sector that was written since is old or new, a file that has grown has either length, and
// of the changes to names since the last sync of any directory, the oldest ones survive. Pebble's own file system in memory
// allocates files whole and copies them at each sync, which the log's preallocated segments make too costly.
package disk
