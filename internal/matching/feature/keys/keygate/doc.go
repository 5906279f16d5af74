// Package keygate keeps account of the keys of one partition, and decides which of their tasks may become ready. It is
// pure: package partition tells it what happens to tasks, and moves them as it says.
//
// A key has as many slots as its limit, and a group has one. A task needs a slot to be ready, and keeps it until its
// lease ends. The others wait in the key's line, which is only in the store, so they cost no memory and are in nobody's
// way. When a slot is free, the key is queued for a read of the front of its line.
//
// A line has a lane for each priority. A ready task does not keep a task of a higher priority from getting a slot, or
// that one would have to wait for everything that goes ahead of the first. So more tasks may be ready than the limit
// allows, as they may after it was lowered, and MayLease has the last word.
package keygate
