// Package allowance shares the rate limit of a queue among its partitions. The root grants allowances, the other
// partitions use them; partition/queue_rate.go connects the two. Everything here is pure: callers hand in the time, store what has to be stored, and carry the
// messages.
//
// # The protocol
//
// The root has a Ledger, each other partition a Holder. Both count from the partition's beginning and never backwards:
//
//	granted     what the partition has ever been allowed
//	used        of that, what it has used: the tasks that it has started
//	returned    of that, what it has given up
//
// So a partition may start granted − used − returned more tasks. It asks when it has none left:
//
//	partition                                         root
//	    ── Ask{granted 7, used 5, returned 2, want 3} ──▶   stores "granted 9", and only then answers
//	    ◀────────────── Answer{granted 9} ───────────────
//	  stores "used 6" with the first lease
//
// A message that is lost, late or repeated does no harm, because it carries totals. If the answer above is lost, the
// partition asks again and hears the same 9.
//
// The rules that make the limit hold, whatever fails:
//
//   - Stored before use. The root's answer waits until the grant is durable. A task's lease and the "used" that counts it
//     are in one write of the partition. So an owner that follows another, on either side, continues from the same totals.
//   - Taken back only when the holder confirms or is fenced. If polls wait elsewhere, the root asks for what a partition
//     does not use. Loading that partition, if necessary, fences all of its earlier owners; the new one stores "returned"
//     and answers. Time alone returns nothing.
//   - What a partition holds counts as free capacity of the limit: while it is held, nothing flows in for it. So a burst
//     is never more than SetBurst allows, over all partitions together.
//   - Used only under the limit under which it was granted. Partitions hear of a new limit one after the other. So a question
//     names the limit, and a root that knows another one grants nothing until both have read the queue's settings again.
//     When the limit changes, partitions return what they have left.
//
// Partitions whose polls wait stand in line for the next task, so that none of them can take all.
//
// The limits of fairness keys are shared by loans, which lapse; see loans.go.
package allowance
