package shard

import "fmt"

// TransferOutcome is what a replica set answers when the destination of a transfer asks what became of it.
type TransferOutcome uint8

// Transfer outcomes. TransferSent and TransferOver are true forever once given, so any replica may give
// them; the other two only a master that has made sure that it is one.
const (
	// TransferUnknown: the replica set has not heard of the transfer.
	TransferUnknown TransferOutcome = 0
	// TransferLive: the transfer is going on.
	TransferLive TransferOutcome = 1
	// TransferSent: the source has logged SENT.
	TransferSent TransferOutcome = 2
	// TransferOver: the transfer has ended and will never be SENT.
	TransferOver TransferOutcome = 3
)

var outcomeNames = [...]string{"unknown", "live", "sent", "over"}

// String returns the outcome's name.
func (v TransferOutcome) String() string {
	if int(v) < len(outcomeNames) {
		return outcomeNames[v]
	}
	return fmt.Sprintf("outcome(%d)", uint8(v))
}

// TransferOutcome is the answer of a replica set whose row is r to the destination of transfer t. The
// destination asks the source, and, if that one says TransferUnknown, all replica sets that it knows.
//
// A source whose transfer nobody works on (Row.RecoveryTask says RecoverAbort) aborts it first and answers then:
// until it does, the answer is TransferLive.
func (r Row) TransferOutcome(t uint64) TransferOutcome {
	switch {
	case r.Transfer < t:
		return TransferUnknown
	case r.Transfer > t:
		return TransferOver
	case r.Moving():
		return TransferLive
	case r.State == Sent || r.State == Garbage || r.State == Absent:
		return TransferSent
	}
	return TransferOver
}

// OnOutcome returns what the destination of transfer t does about an answer: an event for its log, or
// nothing (false). taken is the Taken of the row that gave the answer. TransferUnknown is nothing too: the
// source has lost what it knew. Then the other replica sets are asked, and when none of them says
// TransferOver, somebody has to look: the rows here may be the last.
func OnOutcome(b BucketID, t uint64, v TransferOutcome, taken Progress) (Event, bool) {
	switch v {
	case TransferSent:
		return Event{Kind: EventActivate, Bucket: b, Transfer: t, Taken: taken}, true
	case TransferOver:
		return Event{Kind: EventDrop, Bucket: b, Transfer: t}, true
	}
	return Event{}, false
}

// ReceiverState is the state of a transfer at its destination.
type ReceiverState uint8

// Receiver states. All but ReplyMissing and ReplyReceiving are true forever once given.
const (
	// ReplyMissing: the destination has not heard of the transfer.
	ReplyMissing ReceiverState = 0
	// ReplyReceiving: it is taking the bucket; Reply.Taken says how far it is.
	ReplyReceiving ReceiverState = 1
	// ReplyTook: it has made the bucket its own.
	ReplyTook ReceiverState = 2
	// ReplyDropped: it has dropped what came.
	ReplyDropped ReceiverState = 3
	// ReplyNewer: it has seen a newer transfer of the bucket.
	ReplyNewer ReceiverState = 4
)

var receiverStateNames = [...]string{"missing", "receiving", "took", "dropped", "newer"}

// String returns the state's name.
func (s ReceiverState) String() string {
	if int(s) < len(receiverStateNames) {
		return receiverStateNames[s]
	}
	return fmt.Sprintf("receiver_state(%d)", uint8(s))
}

// Reply is what a destination answers to every message of a transfer, after it has logged
// what the message asked for.
type Reply struct {
	ReceiverState ReceiverState
	// Transfer is the highest transfer id of the bucket that the destination has seen.
	Transfer uint64
	// Taken of ReplyReceiving.
	Taken Progress
}

// Reply is the answer of a destination whose row is r to the source of transfer t. Its
// master gives it, from applied rows.
func (r Row) Reply(t uint64) Reply {
	reply := Reply{Transfer: r.Transfer}
	switch {
	case r.Transfer < t:
		reply.ReceiverState = ReplyMissing
	case r.Transfer > t:
		reply.ReceiverState = ReplyNewer
	case r.State == Receiving:
		reply.ReceiverState, reply.Taken = ReplyReceiving, r.Taken
	case r.Owns():
		reply.ReceiverState = ReplyTook
	default:
		reply.ReceiverState = ReplyDropped
	}
	return reply
}

// Confirm makes the event that ends a transfer, from the destination's answer to the last chunk. given
// has the chunks that the source has given, and the rows that the bucket has there, which is not
// the same as what was given when some were left out. The source's master calls it while its row r is
// SENDING and after the last write before SENDING was given: nothing else may make an EventSent.
//
// TRANSFER_IS_OVER: the destination does not take the bucket, abort. BUCKET_RECV_DATA_ERROR: it has
// something else than was given; if Taken.Chunks of the answer is lower, chunks are missing and can be
// given again, else abort.
func (r Row) Confirm(b BucketID, t uint64, given Progress, got Reply) (Event, error) {
	ev := Event{Kind: EventSent, Bucket: b, Transfer: t, Taken: given}
	if r.State != Sending || r.Transfer != t {
		return Event{}, r.over(ev)
	}
	if got.ReceiverState != ReplyReceiving {
		return Event{}, &Error{Code: TransferIsOver, Bucket: b, Destination: r.Peer,
			Reason: fmt.Sprintf("transfer %d: the destination reports %v", t, got.ReceiverState)}
	}
	if got.Taken != given {
		return Event{}, &Error{Code: BucketReceiveData, Bucket: b, Destination: r.Peer,
			Reason: fmt.Sprintf("transfer %d: sent %d chunks, %d rows, checksum %x; received %d chunks, %d rows, checksum %x", t,
				given.Chunks, given.Rows, given.Sum, got.Taken.Chunks, got.Taken.Rows, got.Taken.Sum)}
	}
	return ev, nil
}

// OnReply returns what a source does about an answer to any message but the last chunk of transfer t,
// its row being r: an event for its log, or nothing (false): then it goes on with the transfer, or
// repeats its message. BUCKET_IS_CORRUPTED: the destination says what cannot be; nothing is done, the
// rows here are kept, somebody has to look.
func (r Row) OnReply(b BucketID, t uint64, got Reply) (Event, bool, error) {
	cannotBe := func() error {
		return &Error{Code: BucketIsCorrupted, Bucket: b, Destination: r.Peer,
			Reason: fmt.Sprintf("transfer %d is %v here, but the destination reports %v", t, r.State, got.ReceiverState)}
	}
	switch {
	case r.Transfer != t:
		return Event{}, false, nil
	case r.Moving():
		switch got.ReceiverState {
		case ReplyMissing, ReplyReceiving:
			return Event{}, false, nil
		case ReplyTook:
			return Event{}, false, cannotBe()
		}
		return Event{Kind: EventAbort, Bucket: b, Transfer: t}, true, nil
	case r.State == Sent:
		switch got.ReceiverState {
		case ReplyMissing, ReplyReceiving: // a late answer; the destination answers a commit that cannot be with an error
			return Event{}, false, nil
		case ReplyTook, ReplyNewer:
			return Event{Kind: EventCollect, Bucket: b, Transfer: t}, true, nil
		}
		return Event{Kind: EventTakeBack, Bucket: b, Transfer: t}, true, nil
	}
	return Event{}, false, nil
}

// RecoveryTask is what a master owes a bucket's row.
type RecoveryTask uint8

// Recovery tasks.
const (
	// RecoverNone: nothing.
	RecoverNone RecoveryTask = 0
	// RecoverAbort: log EventAbort for a transfer that nobody works on (any more), and send drop to
	// Peer, once: if it gets lost, the destination asks.
	RecoverAbort RecoveryTask = 1
	// RecoverCommit: send commit to Peer until it answers, then act by OnReply.
	RecoverCommit RecoveryTask = 2
	// RecoverAsk: ask Peer for its TransferOutcome, then act by OnOutcome.
	RecoverAsk RecoveryTask = 3
	// RecoverDelete: delete the bucket's rows in steps, then log EventDeleted.
	RecoverDelete RecoveryTask = 4
	// RecoverForget: log EventForget a minute after the bucket has gone.
	RecoverForget RecoveryTask = 5
)

var recoveryTaskNames = [...]string{"none", "abort", "commit", "ask", "delete", "forget"}

// String returns the recovery task's name.
func (c RecoveryTask) String() string {
	if int(c) < len(recoveryTaskNames) {
		return recoveryTaskNames[c]
	}
	return fmt.Sprintf("recovery(%d)", uint8(c))
}

// RecoveryTask returns what the master has to do about the row r. live says that a running transfer looks
// after the bucket: on the source, that this master began Row.Transfer itself, in this term of its
// mastership, and still works on it; on the destination, that something came lately (a few seconds). A
// master goes through its rows when it becomes one, when a transfer fails, and every few seconds.
func (r Row) RecoveryTask(live bool) RecoveryTask {
	switch {
	case live:
		return RecoverNone
	case r.Moving():
		return RecoverAbort
	}
	switch r.State {
	case Sent:
		return RecoverCommit
	case Receiving:
		return RecoverAsk
	case Garbage:
		return RecoverDelete
	case Absent:
		if r.Peer != "" {
			return RecoverForget
		}
	}
	return RecoverNone
}
