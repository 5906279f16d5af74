package history

import "slices"

// Schedules and dead-letter queues add tasks without a client. Once these adds are made explicit, the usual rules apply.

// Fire is a time at which a schedule adds a task.
type Fire struct {
	Schedule string `json:"schedule"`
	At       int64  `json:"at"`
}

// checkFires wants exactly one task for each of Options.Fires, and gives it its add. Tasks of other fires get none,
// so they count as invented.
func (c *checker) checkFires(tasks []*task) {
	fired := map[Fire][]*task{}
	for _, t := range tasks {
		if len(t.leases) > 0 && t.leases[0].Fire != (Fire{}) {
			fired[t.leases[0].Fire] = append(fired[t.leases[0].Fire], t)
		}
	}
	for _, f := range c.Fires {
		if len(fired[f]) == 0 {
			c.violate(Lost, f.Schedule, "no task was delivered for the fire at %s", c.at(f.At))
		}
		for i, t := range fired[f] {
			t.adds = append(t.adds, &Record{Op: Add, Outcome: OK, Client: f.Schedule, Task: t.id, Start: c.origin, End: t.existed(), Deadline: f.At})
			if i > 0 {
				c.violate(FiredTwice, t.id, "task %s is also from the fire of %s at %s", fired[f][0].id, f.Schedule, c.at(f.At))
			}
		}
	}
}

// DeadLetters completes the histories of a queue and its dead-letter queue, so that each can be checked by itself. A
// death in the first is an add to the second, and a delivery from the second shows that the first has removed the task.
func DeadLetters(queue, letters []Record) (_, _ []Record) {
	var adds, removals []Record
	for _, r := range queue {
		if r.mayKill() {
			adds = append(adds, Record{Op: Add, Outcome: r.Outcome, Client: r.Client, Task: r.Task, Start: r.Start, End: r.End, Note: "its death"})
		}
	}
	for _, r := range letters {
		if r.Op == Deliver {
			removals = append(removals, Record{Op: Cancel, Outcome: OK, Task: r.Task, Start: r.End, End: r.End, Note: "a dead letter"})
		}
	}
	return slices.Concat(queue, removals), slices.Concat(letters, adds)
}
