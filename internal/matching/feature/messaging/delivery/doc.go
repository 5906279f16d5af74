// Package delivery is the protocol by which a message from one partition takes effect in another exactly once. It does
// no I/O: a Sender says what the source does next, and a Receiver what the destination may do.
//
//	source                                          destination
//	   │ ── a ticket, please ─────────────────────────▶ │  keeps it in memory only
//	   │ stores the ticket                              │
//	   │ ── ticket, messages ─────────────────────────▶ │  uses up the ticket; stores each effect with a receipt
//	   │ ◀───────────────────────────────── receipts ── │
//	   │ deletes the ticket and those messages          │
//	   │                                                │  deletes receipts whose ticket the source no longer has
//
// A source that has a stored ticket and no answer sends the ticket alone. That uses it up as well, so the receipts in
// any answer are final, and a message without one may be sent anywhere else. This is what a number per message could
// not achieve by itself: a task's destination changes with the partitions of its queue, and a late copy of a refused
// request must not take effect after all. No step depends on a clock.
package delivery
