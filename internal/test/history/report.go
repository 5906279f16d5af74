package history

import (
	"fmt"
	"strings"
	"time"
)

// Kind names the rule that was broken.
type Kind string

const (
	// Lost: acknowledged, then neither completed nor in the queue.
	Lost Kind = "lost"
	// UnderLease: delivered while another delivery's lease was alive.
	UnderLease Kind = "delivered under a live lease"
	// AfterComplete: delivered, or seen in the queue, after a completion was
	// acknowledged.
	AfterComplete Kind = "back after completion"
	// AfterCancel: the same after a cancellation.
	AfterCancel Kind = "back after cancellation"
	// AfterRemoval: the same after the queue was purged or deleted.
	AfterRemoval Kind = "back after removal"
	// Early: delivered before the time that it was added for.
	Early Kind = "too early"
	// AfterDead: delivered after its last failure, and nobody had redriven it.
	AfterDead Kind = "delivered though dead"
	// CompletedTwice: two leases of one task were both completed.
	CompletedTwice Kind = "completed twice"
	// Invented: nobody added it, or nobody did what the server says was done.
	Invented Kind = "invented"
	// Changed: delivered with another content than it was added with.
	Changed Kind = "content changed"
	// BadLease: answers about a lease contradict each other.
	BadLease Kind = "contradicting answers about a lease"
	// OverLimit: delivered while its key, its queue or its unique value had all the leases that it may have.
	OverLimit Kind = "over a concurrency limit"
	// Overtook: delivered before an earlier task of its group had ended.
	Overtook Kind = "out of order"
	// Duplicate: added while another task had its unique value.
	Duplicate Kind = "not unique"
	// BadMerge: merged with a task that could not stand for it.
	BadMerge Kind = "wrongly merged"
	// BadSupersede: superseded although it had to run or did, or by a task that could not replace it.
	BadSupersede Kind = "wrongly superseded"
	// FiredTwice: a second task for one fire of a schedule.
	FiredTwice Kind = "fired twice"
	// BeforeDependency: delivered before the tasks that it waits for had ended.
	BeforeDependency Kind = "before its dependencies"
	// LostResult: an await missed a result that had been acknowledged or seen.
	LostResult Kind = "result lost"
	// BadResult: a result was seen that no durable completion can have stored.
	BadResult Kind = "result without its completion"
	// BadCheckpoint: delivered without the last acknowledged checkpoint.
	BadCheckpoint Kind = "wrong checkpoint"
	// Malformed: the record itself makes no sense; the recorder is at fault.
	Malformed Kind = "malformed record"
)

// Violation is one broken rule.
type Violation struct {
	Kind Kind
	Task string
	// What tells what happened, with times relative to the history's start.
	What string
}

func (v Violation) String() string { return fmt.Sprintf("task %s: %s: %s", v.Task, v.Kind, v.What) }

// Options set how Check judges.
type Options struct {
	// ClockError is how far the server's clock, by which deadlines are told, may
	// be from the records' clock. Deadlines are believed only that exactly.
	ClockError time.Duration
	// Repeats: nodes repeat requests by themselves when an answer is lost. Then "added already" and
	// "completed already" may be about the request itself, so it may have had an effect.
	Repeats bool
	// WrongClocks: the servers' clocks were set wrong on purpose, so no time that they tell is
	// believed. A lease is taken to last from when it was asked for, for as long as was asked.
	WrongClocks bool

	// These are the queue's settings during the whole history. A limit of 0 means none.
	Concurrency, KeyConcurrency int
	Ordered, SkipDead           bool
	// Fires are all that the queue's schedules had to make.
	Fires []Fire
	// Others is the history of other queues, for whose tasks those of this queue wait.
	Others []Record
	// OthersOrdered says that those queues are ordered.
	OthersOrdered bool
	// AllSuperseded says that each superseded task has a Superseded record. Otherwise any newer task with its value excuses one
	// that is gone. Superseded parents always need their records.
	AllSuperseded bool
}

// Report is the verdict with numbers that tell whether the history was worth
// checking.
type Report struct {
	Violations []Violation

	// Tasks by what is known of them. Expired ones were acknowledged and went without a delivery, after their time to
	// live.
	Tasks, Acknowledged, Completed, Left, Expired int
	// Deliveries, and those that were not the first of their task.
	Deliveries, Redeliveries int
	// Requests without an answer.
	Unknown int
	// AtLimit counts the deliveries that reached a concurrency limit, Dependent those of tasks with dependencies, and
	// Merged the merged adds.
	AtLimit, Dependent, Merged int
	// Superseded counts the tasks that were seen in that state.
	Superseded int
	// Results counts the awaits that got one, and Resumed the deliveries with a checkpoint.
	Results, Resumed int
}

func (r Report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d tasks: %d acknowledged, %d completed, %d left, %d expired; %d deliveries (%d again); %d requests unanswered; %d violations",
		r.Tasks, r.Acknowledged, r.Completed, r.Left, r.Expired, r.Deliveries, r.Redeliveries, r.Unknown, len(r.Violations))
	for i, v := range r.Violations {
		if i == 20 {
			fmt.Fprintf(&b, "\n… and %d more", len(r.Violations)-i)
			break
		}
		fmt.Fprintf(&b, "\n%s", v)
	}
	return b.String()
}
