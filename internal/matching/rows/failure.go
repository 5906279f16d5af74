package rows

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// FlagHandled says that a task has a failure handler. All of this file needs feature.FailureHandlers.
const FlagHandled TaskFlags = 1 << 9

// Handler returns the task's failure handler as a v1.FailureHandler, or nil.
func (t *Body) Handler() []byte {
	value, _ := t.Extensions.Get(tagHandler)
	return value
}

// SetHandler changes it.
func (t *Body) SetHandler(handler []byte) {
	if t.Constraints == nil {
		t.Constraints = &Constraints{}
	}
	t.Constraints.Flags = t.Constraints.Flags&^(FlagHandled|FlagOnCancel) | handlerFlags(handler)
	t.Extensions = t.Extensions.With(tagHandler, handler)
}

// Failure is the death, the expiry or the cancellation of a task with a failure handler.
type Failure struct {
	Cause    Cause // zero for an expiry
	Attempts int32
	Error    ErrorParts
}

// PutFailure writes a MessageFailure with that number about task seq. The partition does not have the task's body, so the store
// attaches a copy. The message then depends on no other row, whatever becomes of the task.
func (b *Batch) PutFailure(uid uint64, l OutboxStream, number uint64, loc Location, seq uint64, f Failure) {
	b.attachFailure(loc.Space(), loc.AppendBodyKey(nil, uid, seq), l.messageKey(uid, number), f)
}

func (b *Batch) attachFailure(bodySpace keyspace.Space, bodyKey, messageKey []byte, f Failure) {
	m := Message{Kind: MessageFailure, Cause: f.Cause, Body: binary.AppendUvarint([]byte{f.Error.DetailsFormat}, uint64(f.Attempts))}
	for _, part := range [...]string{f.Error.Type, f.Error.Message, f.Error.Stack, f.Error.Details} {
		m.Body = appendString(m.Body, part)
	}
	if f.Cause.Handler != nil {
		m.ID = f.Cause.Handler.ID
	}
	b.Args[0] = max(b.Args[0], AttachVersion)
	k := b.Op(opAttach, bodySpace)
	b.Args = append(b.Args, bodyKey...)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = m.Append(appendText(append(b.Args, byte(SpaceOutbox)), messageKey))
	b.EndValue(v)
}

// Failure reads a MessageFailure.
func (m *Message) Failure() (f Failure, task Body, err error) {
	r := Reader{Rest: m.Body}
	f.Cause = m.Cause
	f.Error.DetailsFormat = r.Byte()
	f.Attempts = int32(r.uvarint())
	f.Error.Type = r.str()
	f.Error.Message = r.str()
	f.Error.Stack = r.str()
	f.Error.Details = r.str()
	if r.Bad {
		return f, task, Corrupt("failure in the outbox")
	}
	err = task.Decode(r.Rest)
	return f, task, err
}

// attachRow carries out an opAttach, which puts a row that ends with a copy of another. target has the space of the new row, its
// key with a length, and its beginning.
func attachRow(to Writer, before []byte, space keyspace.Space, key, target []byte) error {
	r := Reader{Rest: target}
	newSpace := keyspace.Space(r.Byte())
	newKey := r.strBytes()
	if r.Bad {
		return Corrupt("operation")
	}
	row, err := currentRow(to, before, space, key)
	if err == nil {
		row, err = wholeBody(to, before, space, key, row)
	}
	if err != nil {
		return err
	}
	return to.Put(newSpace, newKey, slices.Concat(r.Rest, row))
}

// currentRow returns a row as it is after some operations, which a transaction does not read back. It is nil if there is none.
func currentRow(to Writer, ops []byte, space keyspace.Space, key []byte) ([]byte, error) {
	var put []byte
	movedAt := -1
	for w := (Write{Ops: ops}); len(w.Ops) > 0; {
		at := len(ops) - len(w.Ops)
		switch kind, s, k, v, err := w.Next(); {
		case err != nil:
			return nil, err
		case kind == OpPut && s == space && bytes.Equal(k, key):
			put = v
		case kind == opMove && len(v) > 0 && keyspace.Space(v[0]) == space && bytes.Equal(v[1:], key):
			movedAt = at
		}
	}
	if put != nil {
		return put, nil
	}
	row, ok, err := to.Get(space, key)
	if ok || err != nil || movedAt < 0 {
		return row, err
	}
	move := Write{Ops: ops[movedAt:]}
	_, space, key, _, _ = move.Next() // It was read above.
	return currentRow(to, ops[:movedAt], space, key)
}
