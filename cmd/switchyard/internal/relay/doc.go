// Package relay takes tasks from the outbox in an application's PostgreSQL database to a server, as an ordinary client.
//
// A round is one short transaction: it deletes a page of rows, adds their tasks, and puts back the rows that the server has not acknowledged.
// It keeps nothing in the session, so it works through PgBouncer. An advisory lock saves a second relay from doing the same work. Nothing
// depends on that lock: the server recognises IDs, and each relay sends a task only with or after all earlier ones of its key.
//
// # Finding rows
//
// Transactions commit in another order than their rows are numbered, so a cursor alone would skip rows. Reading from the start each time
// would pass all deleted rows that a long transaction keeps from being vacuumed. A position therefore has a cursor and a snapshot,
// and a page has the rows after the cursor, and those of transactions that the snapshot could not see. It is never stored, and is dropped after
// an error and once a minute, in case the database was restored.
//
// # The owner
//
// An outbox feeds one namespace of one store, which its table "owner" records. Once a second, a relay checks the database and the server,
// and claims or renews that record; owner.go has the rules. Each round compares the record with the server again before it sends anything.
//
// # Lanes
//
// The column "lane" names the line in which a row waits, at first that of its queue.
// If that queue does not take it, the lane is blocked: the main loop leaves it out, and a second loop
// retries it until it is empty. A dependent moves to the lane of its waiting parent, so that its own queue goes on. One with a key or a
// unique value must not be overtaken: it moves to its queue's side lane for good, and the later rows of its group follow it there.
package relay
