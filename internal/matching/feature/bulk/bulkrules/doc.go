// Package bulkrules decides which tasks an operation changes next in a partition. It is pure: it reads a view that its
// caller passes in, and returns a page for the partition to apply.
//
// An operation (UpdateTasks) has a row in the root of its queue, and a part in each partition that had tasks when it
// started. A background job of the root asks the partitions for one step after another, which is where the rate limit
// and a stop take effect. The root's alarm has it loaded again after a crash. In a step, the owner of the partition
//
//  1. begins a lookup, and reads the part and the next Page,
//  2. hands both to the state machine, which writes the changes and the new part in one fenced batch.
//
// No task is changed twice, because
//
//   - the part is stored exactly if the changes are, so a step may be repeated or lost at any point;
//   - the cursor follows a key that a task keeps in all its states (rows.Index), so a task that was redriven and has died
//     again is behind it;
//   - a task that has changed since the lookup is left alone and noted in the part, and is judged anew in the next step;
//   - tasks that were added after the start have higher sequence numbers, and are passed over. That includes a task that
//     has left the queue and come back;
//   - the partition refuses a step if another one has written or deleted the part since its lookup began;
//   - a part is created only while the root says that the operation runs, and deleted only when it says that it has
//     ended. So a late request of a former root cannot start it again.
//
// A move takes the tasks of a key in the order in which they were added, because its destination may be ordered. Where no
// index has that order, an Order supplies it. A task that has changed since the lookup holds up the later ones of its key
// until the next step, unless it has ended or is leased: the move does not take those, and workers could block it forever.
// Nor does one that has only got a slot of its key: the partition knows where that has put it. Out of an ordered queue,
// a move takes the waiting tasks of a group only while no worker can have one of them; see Wait.
//
// The dependents of a task that an operation removes are told only when it has ended (rows.EndingSelected). Until then
// they stay as they are, so it selects the same ones as its dry run, in whatever order it reaches them.
package bulkrules
