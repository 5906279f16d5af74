package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// The space outbox has two kinds of rows. The few streams come first, so that loading them passes no deleted messages.
//
//	uid 0 stream          the ticket of the delivery under way, or 0; the row exists while the stream has messages
//	uid 1 stream number   a message
const (
	outboxStreams = iota
	outboxMessages
)

// OutboxStream is a line of messages with the same destination, in the source's namespace. No stream waits for another.
type OutboxStream struct {
	Queue     string
	Partition int32
	// Tasks separates adds, which a full queue refuses, from notes, which may be what empties it.
	Tasks bool
}

// Unsorted is the partition in the stream of tasks whose home has not been determined yet.
const Unsorted = -1

// NoteStream returns the stream for notes to a partition.
func NoteStream(queue string, partition int32) OutboxStream {
	return OutboxStream{queue, partition, false}
}

// TaskStream returns the stream for adding tasks to a queue, and for cancelling them.
func TaskStream(queue string) OutboxStream { return OutboxStream{queue, Unsorted, true} }

func outboxKey(uid uint64, kind byte) []byte {
	return append(binary.BigEndian.AppendUint64(nil, uid), kind)
}

func (l OutboxStream) key(uid uint64, kind byte) []byte {
	// The name is stored with its length, so that the range of one stream never includes another.
	b := binary.BigEndian.AppendUint32(appendString(outboxKey(uid, kind), l.Queue), uint32(l.Partition))
	if l.Tasks {
		return append(b, 1)
	}
	return append(b, 0)
}

func (l OutboxStream) messageKey(uid, number uint64) []byte {
	return binary.BigEndian.AppendUint64(l.key(uid, outboxMessages), number)
}

// parseOutboxKey decodes a key of either kind. The number of a stream's own row is 0.
func parseOutboxKey(key []byte) (l OutboxStream, number uint64, err error) {
	r := Reader{Rest: key[8:]}
	kind := r.Byte()
	l = OutboxStream{r.str(), int32(r.U32()), r.Byte() != 0}
	if kind != outboxStreams {
		number = r.U64()
	}
	return l, number, r.end("key in the outbox")
}

// MessageKind says what a message does at its destination.
type MessageKind uint8

// The kinds of messages. Their numbers are on disk.
const (
	// MessageNote carries a dependrules.Note. It is dropped if its partition is gone.
	MessageNote MessageKind = iota + 1
	// MessageAdd adds a task. The body of this and the following kinds is a v1.TaskSpec.
	MessageAdd
	// MessageCancel cancels a task if it exists.
	MessageCancel
	// MessageMove adds a task that has left the source. If the queue is gone, it comes back dead, as MessageReturn.
	MessageMove
	MessageReturn
	// MessageHandler adds a failure handler. It waits for as long as its queue does not take it.
	MessageHandler
	// MessageFailure has a Failure. It never leaves its source, which turns it into a MessageHandler.
	MessageFailure
	// MessageChild adds a child; see ChildMessage. It and the following kinds need feature.Steps.
	MessageChild
	// MessageRedrive redrives a task if it is dead. Its body is like that of MessageCancel.
	MessageRedrive
	// MessageReport has a Report, in a stream of notes.
	MessageReport
)

// Message is an entry of the outbox, addressed to another partition.
type Message struct {
	Number uint64 // set by the source, from its sequence numbers
	Kind   MessageKind
	ID     routing.TaskID
	Body   []byte
	Cause  Cause // of a task that was dead when it left
}

// Append appends the stored form of m, without its number.
func (m *Message) Append(b []byte) []byte {
	version, extensions := m.Cause.format()
	if b = append(append(b, version, byte(m.Kind)), m.ID[:]...); version == extendedRecord {
		b = appendString(b, string(extensions))
	}
	return append(b, m.Body...)
}

// DecodeMessage reads the stored form of a message. The body aliases b.
func DecodeMessage(number uint64, b []byte) (Message, error) {
	r := Reader{Rest: b}
	version, m := r.Byte(), Message{Number: number, Kind: MessageKind(r.Byte())}
	if copy(m.ID[:], r.Bytes(len(m.ID))); version == extendedRecord {
		m.Cause = r.extensions(r.strBytes()).cause()
	}
	// An unknown kind is an error. Skipping the message could lose a task that exists nowhere else.
	if r.Bad || (version != FormatV1 && version != extendedRecord) || m.Kind == 0 || m.Kind > MessageReport {
		return Message{}, Corrupt("message")
	}
	m.Body = r.Rest
	return m, nil
}

// PutMessage writes a message.
func (b *Batch) PutMessage(uid uint64, l OutboxStream, m *Message) {
	b.Change(Change{SpaceOutbox, l.messageKey(uid, m.Number), m.Append(nil)})
}

// DeleteMessage deletes a message.
func (b *Batch) DeleteMessage(uid uint64, l OutboxStream, number uint64) {
	b.Change(Change{SpaceOutbox, l.messageKey(uid, number), nil})
}

func streamRow(ticket uint64) []byte { return binary.BigEndian.AppendUint64([]byte{FormatV1}, ticket) }

// PutStream writes the row of a stream.
func (b *Batch) PutStream(uid uint64, l OutboxStream, ticket uint64) {
	b.Change(Change{SpaceOutbox, l.key(uid, outboxStreams), streamRow(ticket)})
}

// DeleteStream deletes the row of an empty stream.
func (b *Batch) DeleteStream(uid uint64, l OutboxStream) {
	b.Change(Change{SpaceOutbox, l.key(uid, outboxStreams), nil})
}

// StoredStream is the row of a stream.
type StoredStream struct {
	OutboxStream
	Ticket uint64
}

// Streams returns the streams of a partition.
func Streams(v View, uid uint64) (out []StoredStream, err error) {
	var bad error
	err = v.Scan(SpaceOutbox, outboxKey(uid, outboxStreams), outboxKey(uid, outboxMessages), false, func(key, value []byte) bool {
		l, _, err := parseOutboxKey(key)
		if err != nil || len(value) != 9 || value[0] != FormatV1 {
			// Going on without the ticket could deliver messages twice, so that decision is left to a repair.
			bad = Corrupt("lane of the outbox")
			return false
		}
		out = append(out, StoredStream{l, binary.BigEndian.Uint64(value[1:])})
		return true
	})
	return out, cmp.Or(err, bad)
}

// Messages returns up to limit messages of a stream, from a number on. Only a single message may exceed maxBytes.
func Messages(v View, uid uint64, l OutboxStream, from uint64, limit, maxBytes int) (out []Message, err error) {
	var bad error
	err = v.Scan(SpaceOutbox, l.messageKey(uid, from), l.messageKey(uid, seqLimit), false, func(key, value []byte) bool {
		// A message that fitted into no page would block its stream forever.
		if maxBytes -= len(value); maxBytes < 0 && len(out) > 0 {
			return false
		}
		var m Message
		// The message outlives the scan, which reuses value.
		m, bad = DecodeMessage(LastSeq(key), bytes.Clone(value))
		out = append(out, m)
		return bad == nil && len(out) < limit
	})
	return out, cmp.Or(err, bad)
}

// TasksInOutbox counts the tasks that are on their way to a queue, and their bytes. The meta row counts neither.
func TasksInOutbox(v View, uid uint64) (tasks, size int64, err error) {
	streams, err := Streams(v, uid)
	for _, l := range streams {
		if l.Tasks && err == nil {
			err = v.Scan(SpaceOutbox, l.messageKey(uid, 0), l.messageKey(uid, seqLimit), false, func(_, value []byte) bool {
				tasks, size = tasks+1, size+int64(len(value))
				return true
			})
		}
	}
	return tasks, size, err
}

// MovingTasks counts the tasks that have left their queue and not yet arrived, by their destination. Unlike TasksInOutbox,
// it leaves out what schedules send, which has never been a task.
func MovingTasks(v View, uid uint64) (map[string]int64, error) { return movingTasks(v, uid, seqLimit) }

// CountMoving returns the sum of MovingTasks, or limit if that is less. Damage is for a repair to report, and counts as none.
func CountMoving(v View, uid, limit uint64) (n int64, err error) {
	tasks, err := movingTasks(v, uid, limit)
	if errors.Is(err, ErrCorrupt) {
		return 0, nil
	}
	for _, each := range tasks {
		n += each
	}
	return n, err
}

func movingTasks(v View, uid, limit uint64) (map[string]int64, error) {
	tasks := map[string]int64{}
	streams, err := Streams(v, uid)
	for _, l := range streams {
		if l.Tasks && err == nil && limit > 0 {
			err = v.Scan(SpaceOutbox, l.messageKey(uid, 0), l.messageKey(uid, seqLimit), false, func(_, value []byte) bool {
				// A damaged message is for a repair to report. It must not keep the queue from being described.
				if m, err := DecodeMessage(0, value); err == nil && (m.Kind == MessageMove || m.Kind == MessageReturn) {
					tasks[l.Queue]++
					limit--
				}
				return limit > 0
			})
		}
	}
	return tasks, err
}

// HasMessages reports whether a stream has a message with a number in [from, to).
func HasMessages(v View, uid uint64, l OutboxStream, from, to uint64) (bool, error) {
	return anyRow(v, SpaceOutbox, l.messageKey(uid, from), l.messageKey(uid, to))
}

// outbox checks a row of the space outbox.
func (c *checker) outbox(key, value []byte) {
	l, number, err := parseOutboxKey(key)
	if err == nil && number == 0 {
		_, err = Streams(oneRow{key, value}, c.UID)
	} else if err == nil {
		_, err = DecodeMessage(number, value)
	}
	if err != nil || number >= seqLimit {
		c.discard("the row cannot be read")
		return
	}
	// If a rebuilt meta row handed out this number again, a new message could overwrite this one.
	c.Census.LastSeq = max(c.Census.LastSeq, number)
	if stream := l.key(c.UID, outboxStreams); c.get(SpaceOutbox, stream) == nil {
		c.report("the message has no lane, so it is never sent", "create the lane; messages that were under way may arrive twice")
		// The ticket was lost with the row, so the destination cannot be asked what has arrived.
		c.set(SpaceOutbox, stream, streamRow(0))
	}
}

// Receipt records that a message has taken effect, until its source knows that. Package delivery has the protocol.
type Receipt struct {
	Source routing.Partition
	Ticket uint64
	Number uint64 // of the message
}

func receiptKey(uid, ticket, number uint64) []byte {
	// The ticket comes first, so that the answer to a delivery is one short scan.
	return binary.BigEndian.AppendUint64(appendSeqKey(nil, uid, ticket), number)
}

// PutReceipt writes a receipt.
func (b *Batch) PutReceipt(uid uint64, r *Receipt) {
	// The sweep needs the source, to look up whether it still has the ticket.
	b.Change(Change{SpaceReceipts, receiptKey(uid, r.Ticket, r.Number), append([]byte{FormatV1}, r.Source.Key()...)})
}

// DeleteReceipt deletes a receipt.
func (b *Batch) DeleteReceipt(uid uint64, r *Receipt) {
	b.Change(Change{SpaceReceipts, receiptKey(uid, r.Ticket, r.Number), nil})
}

// Applied returns the numbers of the messages that have a receipt with a ticket, in ascending order.
func Applied(v View, uid, ticket uint64) (numbers []uint64, err error) {
	err = v.Scan(SpaceReceipts, receiptKey(uid, ticket, 0), receiptKey(uid, ticket, seqLimit), false, func(key, _ []byte) bool {
		numbers = append(numbers, LastSeq(key))
		return true
	})
	return numbers, err
}

// Receipts returns up to limit receipts that follow another one, or the zero Receipt.
func Receipts(v View, uid uint64, after Receipt, limit int) (out []Receipt, err error) {
	var bad error
	// The sweep keeps the receipts that are still needed, so it cannot just read from the front again.
	err = v.Scan(SpaceReceipts, receiptKey(uid, after.Ticket, after.Number+1), UIDEnd(uid), false, func(key, value []byte) bool {
		r := Reader{Rest: value}
		version := r.Byte()
		source, ok := routing.ParseKey(string(r.Rest))
		if !ok || version != FormatV1 || len(key) != 24 {
			bad = Corrupt("receipt")
			return false
		}
		out = append(out, Receipt{source, binary.BigEndian.Uint64(key[8:]), LastSeq(key)})
		return len(out) < limit
	})
	return out, cmp.Or(err, bad)
}

func (c *checker) receipt(key, value []byte) {
	if _, err := Receipts(oneRow{key, value}, c.UID, Receipt{}, 1); err != nil {
		c.discard("the row cannot be read")
	}
}
