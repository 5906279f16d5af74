package rows

// PutJournal gives the new task seq a journal with these entries, whose numbers ascend. It returns the journal's size.
func (b *Batch) PutJournal(uid, seq uint64, entries []Step) int64 {
	// With one advance, the failures among them stand.
	head := &Journal{Seq: seq, Entries: int64(len(entries)), Advances: 1}
	state := RunState{WaitsListed: true}
	var unread []UnreadMessage
	for _, s := range entries {
		s.Seq = seq
		b.Change(Put(uid, &s))
		if s.Type.Indexed() {
			b.Change(Put(uid, s.Index()))
		}
		if s.Type == StepMessage {
			unread = append(unread, s.AsUnread())
		}
		head.Last = s.Number
		head.Bytes += s.Size()
		state.Order = max(state.Order, s.Replay().Order)
	}
	head.Extend(state, nil, unread)
	b.Change(Put(uid, head))
	return head.Size()
}
