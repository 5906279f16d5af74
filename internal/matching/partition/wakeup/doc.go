// Package wakeup loads partitions when they have something to do, whether or not anybody calls them.
//
// A partition stores that time in a row of its own; see partition/alarm.go. Each node reads the alarms of the next few
// minutes, with one request per replica set, and sets timers for the partitions that it owns. It does so when it
// starts, whenever owners change, and once a minute.
package wakeup
