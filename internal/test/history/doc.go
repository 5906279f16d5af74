// Package history records the requests and answers of the clients of a task queue, and checks
// whether a correct queue could have given these answers.
//
// A Record is one task's part in a request: when the request was sent, when it was answered, and
// what the answer was. Records are stored as JSON lines, so that a history can be read, shortened
// and checked again.
//
// Check only uses what clients saw. A request took effect between its start and its answer. Without
// an answer, it took effect at any later time or never. Check reports only what no order of these
// effects can explain, so every reported violation is real:
//
//   - an acknowledged task that was neither completed nor is still in the queue, unless its time to live
//     ended before a worker had it;
//   - a delivery while another lease was valid, which is until the deadline that the server
//     returned, or until the task was released;
//   - a delivery after an acknowledged completion, or a task that was still in the queue after it;
//   - a task that no client added, or whose contents have changed;
//   - answers that contradict each other, such as two results for one lease, a completion with an
//     outdated lease, or "already completed" without a completion;
//   - more leases than a key or the queue may have, or a task that overtook an earlier one of its group;
//   - two tasks with one unique value, or an add that was merged with a task that no longer counted;
//   - a task that was superseded by no newer one, or in an ordered group while it had a dependent;
//   - a task that did not wait for its dependencies, or for the tasks that superseded them;
//   - a result that was seen although its task was not durably completed with it, or that was missed afterwards;
//   - a delivery without the last acknowledged checkpoint;
//   - a fire of a schedule, or a dead letter, that did not become exactly one task.
//
// CheckRuns judges tasks with steps: no recorded step runs again, no acknowledged signal is lost, no child is added twice, and
// every run ends.
package history
