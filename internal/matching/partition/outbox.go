package partition

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// Whatever a partition does to another one is a message in its outbox, written in the batch of its cause. A background job
// delivers it by the protocol of package delivery. This file has the writes of both sides.

// post adds a message to the outbox, and sets its number.
func (c *Partition) post(b *Batch, to rows.OutboxStream, m *rows.Message) {
	m.Number = c.m.NextSeq
	c.m.NextSeq++
	c.putMessage(b, to, m)
}

func (c *Partition) putMessage(b *Batch, to rows.OutboxStream, m *rows.Message) {
	b.PutMessage(c.m.UID, to, m)
	c.useStream(b, to, m.Number)
}

// useStream sees to it that a message is sent.
func (c *Partition) useStream(b *Batch, to rows.OutboxStream, number uint64) {
	// A stream that is in use has its row already, perhaps with a ticket that must not be overwritten.
	if c.needJob(Job{Kind: SendMessages, Stream: to}, number) {
		b.PutStream(c.m.UID, to, 0)
	}
}

// sending reports whether the outbox has tasks for a queue, or anything at all if queue is empty.
// Outcomes, journal timers and withdrawals count too, since they are about to become messages.
func (c *Partition) sending(queue string) bool {
	for e := range c.jobs.running {
		if (e.Kind == SendMessages && (queue == "" || (e.Stream.Tasks && e.Stream.Queue == queue))) || ((e.Kind == FollowUp || e.Kind == FireJournalTimers || e.Kind == Withdraw) && queue == "") {
			return true
		}
	}
	return false
}

// sendingTasks reports whether the outbox has tasks for any queue.
func (c *Partition) sendingTasks() bool {
	for e := range c.jobs.running {
		if e.Kind == SendMessages && e.Stream.Tasks {
			return true
		}
	}
	return false
}

// DescribeOutbox asks whether the outbox has tasks for a queue, or anything at all if Queue is empty.
type DescribeOutbox struct {
	Request
	Queue   string
	Sending bool // result
}

func (r *DescribeOutbox) step(c *Partition) {
	r.Sending = c.sending(r.Queue)
	c.answerOnceDurable(r)
}

// UpdateStream changes a stream of the outbox in one write. Only the stream's job may send it.
type UpdateStream struct {
	Request
	Stream rows.OutboxStream
	Ticket uint64   // to store; 0 for none
	Done   []uint64 // the numbers of messages to delete
	Divert []Diverted
}

func (r *UpdateStream) step(c *Partition) { c.updateStream(r) }

// Diverted is a message that goes on in another stream or another form. It keeps its number, and so its place.
type Diverted struct {
	To rows.OutboxStream
	rows.Message
}

func (c *Partition) updateStream(u *UpdateStream) {
	// If the ticket went in an earlier write than its messages, a crash in between would deliver them twice.
	b := c.open()
	b.PutStream(c.m.UID, u.Stream, u.Ticket)
	for _, number := range u.Done {
		b.DeleteMessage(c.m.UID, u.Stream, number)
		c.schedules.arrived(number)
	}
	for i := range u.Divert {
		d := &u.Divert[i]
		b.DeleteMessage(c.m.UID, u.Stream, d.Number)
		c.putMessage(b, d.To, &d.Message)
	}
	c.answerOnceDurable(u)
}

// received records that b has the effect of a message. r is nil if the change did not come from a message.
func (c *Partition) received(b *Batch, r *rows.Receipt) {
	if r != nil {
		b.PutReceipt(c.m.UID, r)
		c.needJob(Job{Kind: SweepReceipts}, 0)
	}
}

// ForgetReceipts deletes receipts.
type ForgetReceipts struct {
	Request
	Receipts []rows.Receipt
}

func (r *ForgetReceipts) step(c *Partition) { c.forgetReceipts(r) }

func (c *Partition) forgetReceipts(f *ForgetReceipts) {
	for i := range f.Receipts {
		c.open().DeleteReceipt(c.m.UID, &f.Receipts[i])
	}
	c.answerOnceDurable(f)
}
