// Package slots shares the concurrency limit of a queue among its partitions. A lease needs a slot. Each partition has a
// Holder, and the root's node has the Ledger. Everything here is pure: callers carry the messages.
//
// # The protocol
//
// A partition calls for a round when it lacks slots, or has some that others are waiting for. In a round, the root
//
//  1. collects: partitions give up the slots that they do not use, and report how many they hold and need;
//  2. checks in the store that it still owns the root partition;
//  3. grants the free slots, first to the partitions whose polls have waited longest.
//
// While no other partition is waiting, a partition may reuse its slots, so a queue that stays well below its limit or has
// one partition needs no messages.
//
// # Why the limit holds
//
// Nothing is stored but the leases themselves. The ledger only knows an upper bound of each partition's leases.
//
//   - A new ledger grants nothing until all partitions have reported. That includes leases from before the limit was set.
//   - A new owner of a partition starts without free slots.
//   - A bound is raised before the grant is sent, and lowered only by a report. A report is sent once the partition's
//     writes are durable and the store has confirmed its owner. Time alone frees nothing.
//   - A grant needs the ticket of the partition's latest report, and uses it up. So one that is late or repeated has no
//     effect. Nor can a former root interfere: it passes step 2 only with tickets that its successor has yet to replace.
package slots
