package rows

import (
	"bytes"
	"cmp"
	"fmt"
)

// journal checks a row of the space journals.
func (c *checker) journal(key, _ []byte) {
	const partAt = 8 + 1 + 8
	switch {
	case c.handlerRow(key):
	case len(key) > 8 && key[8] == journalTimers:
		if timer := new(JournalTimer); c.intact(timer, "") {
			c.countJournalTimer(timer)
		}
	case len(key) <= partAt || key[8] != journalTasks:
		c.intact(&Gathered{}, "")
	case key[partAt] == partHead:
		j := new(Journal)
		seq := c.seqOf(key[:partAt], partAt)
		if c.intact(j, "") {
			c.Census.Bytes += j.Size()
		} else {
			c.needHead(seq)
		}
	case key[partAt] == partNames:
		c.intact(&StepName{}, "")
	case key[partAt] == partSteps:
		c.step()
	case key[partAt] == partSent:
		c.intact(&SentMessage{}, "; a repeated message is not recognised")
	case key[partAt] == partSentSlots:
		c.intact(&SentSlot{}, "")
	case key[partAt] == partRewind:
		c.intact(&RewindTo{}, "; the task is not redriven from its step")
	case key[partAt] == partStreamChunks:
		if chunk := new(StreamChunk); c.intact(chunk, "; some entries of a stream are lost") {
			c.needHead(chunk.Seq)
		}
	case key[partAt] == partStreamWriters:
		c.intact(&StreamWriter{}, "; the readers of a stream may not learn of a restart")
	default:
		if chunk := new(LogChunk); c.intact(chunk, "; some lines of a log are lost") {
			c.needHead(chunk.Seq)
		}
	}
}

func (c *checker) countJournalTimer(timer *JournalTimer) {
	c.Census.FirstChore = min(cmp.Or(c.Census.FirstChore, timer.At), timer.At)
}

func (c *checker) step() {
	s := new(Step)
	if !c.intact(s, "; a step runs again, a signal or message is lost, or a wait for children lasts until its deadline") {
		return
	}
	c.needHead(s.Seq)
	if s.Type.Indexed() && c.lacks(s.Index()) {
		c.report(fmt.Sprintf("step %q cannot be found by its name", s.Name), "rebuild the index")
		c.put(s.Index())
	}
}

// needHead rebuilds the head of a journal if it is missing.
func (c *checker) needHead(seq uint64) {
	j := &Journal{Seq: seq}
	if !c.lacks(j) {
		return
	}
	var state RunState
	var unread []UnreadMessage
	extended := false
	err := c.view.Scan(SpaceJournals, journalKey(c.UID, seq, partSteps), journalKey(c.UID, seq, partSent), false, func(_, value []byte) bool {
		if s := new(Step); Decode(value, s) == nil {
			j.Last = max(j.Last, s.Number)
			j.Entries++
			j.Bytes += s.Size()
			j.Epoch, j.Advances = max(j.Epoch, s.Epoch), max(j.Advances, s.Advances)
			if s.State == StepWaiting && s.Type.Called() {
				j.Waiting = s.Number
			}
			extended = extended || s.Extensions != ""
			state.Order = max(state.Order, s.Replay().Order)
			if s.Type == StepMessage {
				unread = append(unread, s.AsUnread())
			}
		} else if chunk := new(LogChunk); Decode(value, chunk) == nil {
			j.LogLines = chunk.Last
			j.LogBytes += chunk.Size()
		}
		return true
	})
	if extended {
		j.Extend(state, nil, unread)
	}
	c.err = cmp.Or(c.err, err, c.countStreams(j))
	if j.Size() > 0 {
		c.report("the counts of a task's steps and log are missing", "recompute them")
		c.put(j)
		c.Census.Bytes += j.Size()
	}
}

// countStreams gives a head the counts of the chunks that are stored.
func (c *checker) countStreams(j *Journal) error {
	var all []StreamHead
	err := c.view.Scan(SpaceJournals, journalKey(c.UID, j.Seq, partStreamChunks), journalKey(c.UID, j.Seq, partStreamWriters), false, func(_, value []byte) bool {
		chunk := new(StreamChunk)
		if Decode(value, chunk) != nil {
			return true
		}
		if len(all) == 0 || all[len(all)-1].Name != chunk.Stream {
			all = append(all, StreamHead{Name: chunk.Stream})
		}
		stream := &all[len(all)-1]
		stream.Last = chunk.Last
		stream.Bytes += chunk.Size()
		return true
	})
	if len(all) > 0 {
		j.SetStreams(all)
	}
	return err
}

// suspended checks that a held task is going to be looked at when its wait ends.
func (c *checker) suspended(seq uint64, h *Held) {
	if !h.Suspended() {
		return
	}
	if timer := h.JournalTimer(seq); !bytes.Equal(c.get(timer.Key(c.UID)), Encode(timer)) {
		c.report("the task's wait would never end", "rebuild the index")
		c.put(timer)
		c.countJournalTimer(timer)
	}
}

func (c *checker) lacks(r Row) bool { return c.get(r.Key(c.UID)) == nil }

func (c *checker) put(r Row) {
	put := Put(c.UID, r)
	c.set(put.Space, put.Key, put.Value)
}
