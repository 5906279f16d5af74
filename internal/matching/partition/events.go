package partition

import "errors"

// Event is what a partition takes in. Only this package can define one. The package comment lists them all; each is
// defined beside the code that takes it.
type Event interface{ step(*Partition) }

// Request is the part that all requests to a partition have in common. The results are fields of the request that
// embeds it, and valid once it has been answered. Until then it belongs to the partition.
type Request struct {
	// Caller belongs to the runner, which finds in it the goroutine that waits for the answer. The partition hands it
	// back without looking into it, which saves a table from requests to callers.
	Caller any
	Err    error // why the request was not carried out, or why that is not certain
}

// Base returns r.
func (r *Request) Base() *Request { return r }

// AnyRequest is a request of any type.
type AnyRequest interface {
	Event
	answerable
}

type answerable interface{ Base() *Request }

// Visit runs a function of the runner in a turn of the partition, even after a failure.
type Visit func(*Partition)

func (v Visit) step(c *Partition) { v(c) }

// Forward is a call to another partition.
type Forward interface{ Start(Forwarder) }

// Forwarder starts the calls to other partitions, without waiting for them. The package comment says which event ends each.
type Forwarder interface {
	ForwardPoll(ForwardPoll)
	CancelForwarded(CancelForwarded)
	PollChild(PollChild)
	OfferTasks(OfferTasks)
	AskAllowance(AskAllowance)
	RecallAllowance(RecallAllowance)
	BorrowTokens(BorrowTokens)
	AskLimit(AskLimit)
	ShareSlots(ShareSlots)
	FireSchedules(FireSchedules)
}

func (f ForwardPoll) Start(to Forwarder)     { to.ForwardPoll(f) }
func (f CancelForwarded) Start(to Forwarder) { to.CancelForwarded(f) }
func (f PollChild) Start(to Forwarder)       { to.PollChild(f) }
func (f OfferTasks) Start(to Forwarder)      { to.OfferTasks(f) }
func (f AskAllowance) Start(to Forwarder)    { to.AskAllowance(f) }
func (f RecallAllowance) Start(to Forwarder) { to.RecallAllowance(f) }
func (f BorrowTokens) Start(to Forwarder)    { to.BorrowTokens(f) }
func (f AskLimit) Start(to Forwarder)        { to.AskLimit(f) }
func (f ShareSlots) Start(to Forwarder)      { to.ShareSlots(f) }
func (f FireSchedules) Start(to Forwarder)   { to.FireSchedules(f) }

// Reasons to refuse a request. The runner turns them into errors for users.
var (
	// ErrDropped is the answer to an Add after a Drop.
	ErrDropped = errors.New("matching: partition dropped")
	// ErrOldPlacement is the answer to an Add after a Barrier with a newer placement.
	ErrOldPlacement = errors.New("matching: the placement has changed")
	// ErrTooManyKeys is the answer to an Add with a new key when Limits.Keys keys have tasks.
	ErrTooManyKeys = errors.New("matching: too many keys")
	// ErrTooManyPolls is the answer to a Poll when Limits.WaitingPolls polls are waiting.
	ErrTooManyPolls = errors.New("matching: too many waiting polls")
	// ErrPollAbandoned is the answer to a Poll whose ID has been abandoned.
	ErrPollAbandoned = errors.New("matching: the poll was abandoned")
)

// Events that are not requests: they have no answer.
type (
	// Written ends a batch that is durable. The runner has answered its requests.
	Written struct{ Batch *Batch }
	// WriteFailed ends a batch that may or may not be durable. The partition answers its requests with the error.
	WriteFailed struct {
		Batch *Batch
		Err   error
	}
	// ReadFailed ends any read that has no result.
	ReadFailed struct{ Err error }
	// Fail ends the partition early: another node has taken it, or a part of its work has panicked.
	Fail struct{ Err error }

	// CancelPoll ends a poll. If it is waiting, it is answered immediately, otherwise with the tasks that it was given.
	CancelPoll struct{ Poll *Poll }
	// Configure applies new settings of the queue.
	Configure struct{ Settings Settings }
	// SetShare sets the partition's share of the limits of fairness keys, above 0 and up to 1.
	SetShare struct{ Share float64 }
	// Close ends all polls and hands out no more tasks. Other requests are still served. When Work.Idle is set
	// afterwards, the partition can leave memory.
	Close struct{}
)

func (e Written) step(c *Partition)     { c.written(e.Batch) }
func (e WriteFailed) step(c *Partition) { c.writeFailed(e.Batch, e.Err) }
func (e ReadFailed) step(c *Partition)  { c.readFailed(e.Err) }
func (e Fail) step(c *Partition)        { c.fail(e.Err) }

func (Close) step(c *Partition) {
	if c.failure == nil {
		c.close()
	}
}

func (e SetShare) step(c *Partition) {
	if c.failure == nil {
		c.setShare(e.Share)
	}
}

func (e Configure) step(c *Partition) {
	if c.failure == nil {
		c.configure(e.Settings, c.ready.Share())
	}
}

func (e CancelPoll) step(c *Partition) {
	if c.failure == nil {
		c.cancelPoll(e.Poll)
	}
}

// Work is what a turn of the partition leaves to the runner. The slices and their elements belong to the runner until
// Reset, except that a Batch belongs to the partition again once its end has been reported.
type Work struct {
	// Batches must be written in this order. Each ends with Written or WriteFailed.
	Batches []*Batch
	// Reads each end with their result as an event, or with ReadFailed.
	Reads    []Read
	Forwards []Forward
	// Jobs are to be run until a CheckIn says that they have ended, or the partition leaves memory.
	Jobs []Job
	// Answers are requests that are to be answered now. A caller may reuse the memory of its request as soon as it has
	// the answer, so the runner must not touch it afterwards.
	Answers []*Request

	// The condition of the partition until the next turn.

	// Wake is when the next turn is due, even without an event. Monotonic clock, unix nanoseconds.
	Wake int64
	// Full says that the runner should leave requests in its queue, because too much is waiting to be written. Events
	// that end work must still be delivered: they make room.
	Full bool
	// Idle says that no work is under way, so that the partition may leave memory.
	Idle bool
	// Failure is why the partition has ended early, or nil. From then on it refuses all requests and only waits for its
	// work to end.
	Failure error
}

// Reset empties the lists for the next turn. It also clears them, so that they do not keep requests and batches alive.
func (w *Work) Reset() {
	clear(w.Batches)
	clear(w.Reads)
	clear(w.Forwards)
	clear(w.Answers)
	w.Jobs = nil
	w.Batches, w.Reads, w.Forwards, w.Answers = w.Batches[:0], w.Reads[:0], w.Forwards[:0], w.Answers[:0]
}

// answerNow answers a request at the end of the turn. The answer must be an error, or rest only on what is durable.
func (c *Partition) answerNow(r answerable, err error) {
	b := r.Base()
	b.Err = err
	c.answers = append(c.answers, b)
}

// answerOnceDurable answers a request when all changes so far are durable. This includes requests that have changed
// nothing: what they report may rest on a change that can still fail.
func (c *Partition) answerOnceDurable(r AnyRequest) {
	b := c.open()
	b.Requests = append(b.Requests, r.Base())
}
