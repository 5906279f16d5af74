package journal

import (
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Send stores a message. For a task that has ended, it returns nil, unless the message had arrived before.
func (r *Run) Send(name, id string, v *v1.Value) (*v1.SendMessageResponse, error) {
	sent := name + "\n" + id
	if r.wasSent(sent) {
		return &v1.SendMessageResponse{AlreadySent: true, Unread: int32(len(r.unread))}, nil
	}
	if r.task.Gone {
		return nil, nil
	}
	if r.finishing() {
		return nil, refusal(reason.TaskFinishing, "task %s has read its last message and is about to end; send this one to a new task", r.task.ID)
	}
	r.OldFormat = false // The frontend has checked the level.
	r.endDueWaits()
	value := convert.Value(v).Pack()
	// A message that the task is waiting for takes no room, so unread ones of other names cannot keep it out.
	awaited := r.waitFor(name) != nil
	if !awaited {
		if err := r.checkRoomForMessage(len(value)); err != nil {
			return nil, err
		}
	}
	r.rememberSent(sent)
	message := r.append(name, rows.StepMessage)
	message.Value = value
	r.enqueue(message)
	r.edit.Signals++
	return &v1.SendMessageResponse{Received: awaited, Unread: int32(len(r.unread))}, nil
}

func (r *Run) checkRoomForMessage(size int) error {
	const advice = "send it again when the task has read some"
	if len(r.unread) >= api.MaxUnreadMessages {
		return refusal(reason.TooManyMessages, "a task can have at most %d unread messages; %s", api.MaxUnreadMessages, advice)
	}
	if len(r.unread) > 0 && r.unreadBytes()+int64(size) > api.MaxUnreadBytes {
		return refusal(reason.TooManyMessages, "the unread messages of a task can have at most %d bytes; %s", api.MaxUnreadBytes, advice)
	}
	return nil
}

func (r *Run) unreadBytes() (sum int64) {
	for _, m := range r.unread {
		sum += m.Size
	}
	return sum
}

// finish stores the outcome of a StepFinish.
func (r *Run) finish(s *entry) {
	for _, m := range r.unread {
		if message := r.step(m.Number); message != nil {
			s.Signal = message.Name
			return
		}
	}
	r.marks.Finish = s.Number
}

// finishing reports whether the task refuses messages. That ends with the step, as in a continuation or a redrive from an earlier one.
func (r *Run) finishing() bool {
	s := r.step(r.marks.Finish)
	return s != nil && s.State == rows.StepCompleted
}

// Unread returns how many messages task seq has not read.
func Unread(v rows.View, uid, seq uint64) (int32, error) {
	head := &rows.Journal{Seq: seq}
	_, err := rows.Get(v, uid, head)
	return int32(len(head.Unread())), err
}

func (r *Run) sentRow(text string) rows.SentMessage {
	hash := sha256.Sum256([]byte(text))
	return rows.SentMessage{Seq: r.task.Seq, Hash: string(hash[:16])}
}

// wasSent reports whether the text that identifies a message or an answer is remembered.
func (r *Run) wasSent(text string) bool { return r.state.Sent > 0 && r.get(new(r.sentRow(text))) }

// rememberSent forgets the oldest text to make room.
func (r *Run) rememberSent(text string) {
	sent := r.sentRow(text)
	slot := &rows.SentSlot{SentMessage: sent, Slot: r.state.Sent % api.RememberedMessages}
	if r.state.Sent >= api.RememberedMessages && r.get(slot) {
		r.delete(&slot.SentMessage)
	}
	slot.SentMessage = sent
	r.put(slot)
	r.put(&sent)
	r.state.Sent++
}

// waitFor returns the oldest open wait for a message of that name, or nil.
func (r *Run) waitFor(name string) *entry {
	for s := range r.openWaitsFor(rows.StepNextMessage, name) {
		return s
	}
	return nil
}

// enqueue puts a message into its place among the unread ones, from where an open wait may consume it at once.
func (r *Run) enqueue(message *entry) {
	r.save(message, rows.StepWaiting)
	i, _ := slices.BinarySearchFunc(r.unread, message.Number, func(m rows.UnreadMessage, number uint64) int { return cmp.Compare(m.Number, number) })
	r.unread = slices.Insert(r.unread, i, message.AsUnread())
	r.resolve(r.waitFor(message.Name))
}

// consumeMessage moves the oldest message that a wait is for into its entry, and reports whether there was one.
func (r *Run) consumeMessage(s *entry) bool {
	names := s.signals()
	hashes := make([]int32, len(names))
	for i, name := range names {
		hashes[i] = rows.MessageNameHash(name)
	}
	for i, m := range r.unread {
		if !slices.Contains(hashes, m.NameHash) {
			continue
		}
		message := r.step(m.Number)
		if message == nil || !slices.Contains(names, message.Name) {
			continue
		}
		s.Signal = message.Name
		s.Value = message.Value
		s.replay.Message = message.Number
		r.unread = slices.Delete(r.unread, i, i+1)
		r.discard(message)
		return true
	}
	return false
}

// returnMessage makes the message unread again that a step has consumed, if any.
func (r *Run) returnMessage(s *entry) {
	if s.replay.Message == 0 {
		return
	}
	message := &entry{Step: rows.Step{
		Seq: s.Seq, Number: s.replay.Message, Name: s.Signal, Type: rows.StepMessage, Epoch: s.Epoch, StartedAt: s.ChangedAt, Value: s.Value,
	}}
	s.replay.Message = 0
	r.steps[message.Number] = message
	r.head.Entries++
	r.enqueue(message)
}
