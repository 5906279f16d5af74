package partition

import "maps"

// replacedBodies has the new bodies of tasks, by sequence number, for as long as a read may return an older one.
type replacedBodies map[uint64]replacedBody

type replacedBody struct {
	body  []byte
	batch uint64 // that writes it
}

func (r *replacedBodies) set(seq uint64, body []byte, b *Batch) {
	if *r == nil {
		*r = replacedBodies{}
	}
	(*r)[seq] = replacedBody{body, b.number}
}

// update is set for a change that reads need not learn of, but that an earlier replacement must not undo.
func (r replacedBodies) update(seq uint64, body []byte, b *Batch) {
	if _, ok := r[seq]; ok {
		r[seq] = replacedBody{body, b.number}
	}
}

// current returns the body of a task for which a read has returned read.
func (r replacedBodies) current(seq uint64, read []byte) []byte {
	if replaced, ok := r[seq]; ok {
		return replaced.body
	}
	return read
}

// trimReplaced forgets the bodies that are durable, unless a read that began earlier may still bring their tasks.
func (c *Partition) trimReplaced() {
	// Bodies come from three kinds of reads: of the backlog, of lines, and of due tasks. Only the last kind names its
	// tasks in advance.
	if len(c.replaced) > 0 && !c.ready.Reading() {
		seen := c.durable
		if c.lines.reading > 0 {
			seen = c.lines.from
		}
		maps.DeleteFunc(c.replaced, func(seq uint64, r replacedBody) bool { return r.batch <= seen && !c.timers.MayBring(seq) })
	}
}
