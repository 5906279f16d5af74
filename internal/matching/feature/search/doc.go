// Package search finds the tasks of a partition that match a filter. It does no I/O and reads no clock: callers pass in a
// view of the rows and the time.
//
// There is no index. An index by kind or header would cost every add a write, for a question that is asked rarely. So a
// search reads the tasks one after the other, in steps of limited effort, and each step returns a cursor for the next.
// Steps are meant to run in a read function of the store, next to the rows, so that only matches cross the network; package
// fanout has that function. rows.Walk defines the order.
package search
