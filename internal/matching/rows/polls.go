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

const (
	// MaxAbandoned bounds Abandoned, which is part of every batch.
	MaxAbandoned = 64
	// abandonedSize is how many bytes of an ID are kept. A poll that is mistaken for another is only refused, and made again.
	abandonedSize = 4
)

// Abandoned has the polls that were abandoned last, for the next owner of the partition. It needs feature.AbandonedPolls.
type Abandoned struct {
	// Until is when they no longer matter, on the partition's clock.
	Until int64
	ids   string
}

func (id PollID) shortened() (short [abandonedSize]byte) {
	binary.BigEndian.PutUint32(short[:], uint32(id>>32))
	return short
}

// Add drops the oldest poll if there are too many.
func (a *Abandoned) Add(id PollID, until int64) {
	a.Until = until
	if a.Has(id) {
		return
	}
	short := id.shortened()
	a.ids += string(short[:])
	a.ids = a.ids[max(len(a.ids)-MaxAbandoned*abandonedSize, 0):]
}

// Has reports whether a poll is among them.
func (a *Abandoned) Has(id PollID) bool {
	short := id.shortened()
	for rest := a.ids; id != 0 && rest != ""; rest = rest[abandonedSize:] {
		if rest[:abandonedSize] == string(short[:]) {
			return true
		}
	}
	return false
}

func (a *Abandoned) append(b []byte) []byte { return append(binary.AppendVarint(b, a.Until), a.ids...) }

func (a *Abandoned) read(r *Reader) (valid bool) {
	a.Until = r.varint()
	a.ids = string(r.Rest)
	r.Rest = nil
	return a.ids != "" && len(a.ids)%abandonedSize == 0
}
