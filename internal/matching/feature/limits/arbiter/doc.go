// Package arbiter decides who gets how much of a named limit, and when. It is pure: callers hand in the time, store what has to be
// stored, and carry the messages. Package permits is the other side, in each partition of a queue that uses the limit.
//
// # The protocol
//
// A partition with tasks and workers sends its wants: the next few requests of each priority and fairness key, with their costs. The
// arbiter keeps the wants of all partitions in one line, and grants the asker those whose turn has come. The answer says when to ask
// again. A partition that does not loses its place.
//
// Each question also settles the last grants, of which none is used afterwards. Grants that are not settled within
// allowance.LoanTime count as used. So a message that is lost, late or repeated can waste a part of the limit, but never adds to it.
//
// # Why the limit holds
//
//   - A request counts from its grant until a period and a margin after its settlement. The margin is for its way to the provider.
//   - Stored before use. An answer with grants waits until the row that counts them is durable, and that write fails if another
//     owner has written. The row counts unsettled grants as if they were used at the last moment.
//   - Of the tasks that run in a partition, the arbiter knows an upper bound. A grant raises it, and only a report lowers it.
//
// # The line
//
// Priorities are strict. Within one, fairness keys take turns by start-time fair queueing (Goyal, Vin and Cheng, 1996), and each
// request counts by the rate of which it takes the most time. A key that has been idle gets a head start, so that its few
// requests are not divided by a large one. The queues of one key take turns likewise.
//
// Nobody passes a request that waits for a rate, so the limit saves up for a dear one. A more urgent request gets what has been saved.
// While those leave no room for the dear one in a window, it keeps its place but lets others pass.
//
//	arbiter.go   questions, and the accounts of partitions
//	line.go      the order of the wants
//	turns.go     how far each flow and queue is
//	grant.go     which of them are granted
//	meter.go     one rate
//	breaker.go   the breaker, by the rules of package circuit
//	usage.go     who uses the limit
//	stored.go    its row
package arbiter
