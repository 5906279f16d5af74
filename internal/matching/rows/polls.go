package rows

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

// PollID is the hash of the name that a worker has given a poll. 0 stands for none.
type PollID uint64

// PollIDOf returns the ID for a name. The hash is on disk.
func PollIDOf(name string) PollID {
	if name == "" {
		return 0
	}
	return PollID(xxhash.Sum64String(name) | 1)
}

// PollRef names the poll of a lease, until the worker shows that it has the task. It needs feature.PollIDs.
type PollRef struct {
	ID PollID
	// AbandonSeconds is how soon the worker has promised to abandon the poll if no answer arrives, or 0.
	AbandonSeconds uint16
}

const pollRefSize = 10

// WithPoll returns e with a poll. It allocates only once, because each poll needs it. In return, e must have no tag but those of an
// attempt, which are higher.
func (e Extensions) WithPoll(p PollRef) Extensions {
	field := [2 + pollRefSize]byte{byte(tagPoll), pollRefSize}
	binary.BigEndian.PutUint64(field[2:], uint64(p.ID))
	binary.BigEndian.PutUint16(field[10:], p.AbandonSeconds)
	return Extensions(field[:]) + e
}

// Poll returns the zero value if the lease's poll had no ID, or after Confirm.
func (l *Lease) Poll() PollRef {
	value, _ := l.Extensions.Get(tagPoll)
	if len(value) != pollRefSize {
		return PollRef{}
	}
	return PollRef{PollID(binary.BigEndian.Uint64(value)), binary.BigEndian.Uint16(value[8:])}
}

// Confirm notes that the worker has the task.
func (l *Lease) Confirm() {
	if l.Poll().ID != 0 {
		l.Extensions = l.Extensions.With(tagPoll, nil)
	}
}
