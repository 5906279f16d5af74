// Package dependrules decides when a task that waits for others may run. It does no I/O: it reads a view of one partition and
// returns a Plan, which the partition carries out.
//
// A dependent waits for its parents: the tasks in its field after, and the members of its batch. Each pair has two rows,
// an Edge with the dependent and a Watch with the parent. When a parent dies or ends, the same write stores one OutcomeRow.
// FollowUp turns that into a note to each dependent, a page at a time, and the note ends the edge.
// The edge to a dead parent stays. When that is redriven, it sends notes too, and those that died of it wait again.
//
// A task that is superseded by another one with its unique value ends only when it has no watches. Until then it is held,
// while FollowUp moves them to its heir and tells each dependent to change its edge.
//
// # Adding
//
// The new task's partition has the other side's row written first, and stores its own with the task; see Registration. So the
// check that a parent exists and its watch are one step, and no parent can end and be forgotten between them. In return, a
// note can arrive before its dependent has been added. The partition's owner leaves such notes with their sender while
// the add is under way. An add cannot outlive its owner, so any other note without a dependent can be dropped.
//
// A watch can therefore be stale: its add was refused or merged and the Unwatch is on its way, or a crash has prevented that.
// Before watches keep a task from being superseded, its partition asks whether their dependents exist; see Inquiry and Verify.
//
// # Cycles
//
// A task can only name tasks that exist, so every cycle would include a member and its final task. Each dependent has a
// rank that never changes. It is at least that of its parents, and that of a final task is above those of its members.
// This rules out cycles without a search, even among adds that run at the same time. The rank of a final task is
// normally the time at which it was added, so members can wait for earlier batches.
package dependrules
