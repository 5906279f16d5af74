package rows

import (
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// What feature.Streams adds to the rows of a journal.

// StreamHead has the counts of one stream.
type StreamHead struct {
	Name string
	// No chunk is below From. Last is the number of the last entry, and Bytes the size of the chunks.
	From, Last, Bytes int64
}

func (s *StreamHead) Fields() []any { return []any{&s.Name, &s.From, &s.Last, &s.Bytes} }

// Streams returns the streams of the task.
func (j *Journal) Streams() []StreamHead { return listIn[StreamHead](j.Extensions, journalTagStreams) }

// SetStreams changes them.
func (j *Journal) SetStreams(all []StreamHead) {
	j.Extensions = withList(j.Extensions, journalTagStreams, all)
}

func (j *Journal) streamBytes() (sum int64) {
	for _, s := range j.Streams() {
		sum += s.Bytes
	}
	return sum
}

// streamKey ends a name with a byte that no name has.
func streamKey(uid, seq uint64, part byte, stream string) []byte {
	return append(append(journalKey(uid, seq, part), stream...), 0)
}

// StreamChunk has consecutive entries of a stream, all from one writer.
type StreamChunk struct {
	Seq     uint64
	Stream  string
	Last    int64 // the number of its last entry
	At      int64 // unix nanoseconds
	Attempt int32
	Step    string
	// Restarted belongs to its first entry; see v1.StreamEntry.
	Restarted  bool
	Data       string // see SetValues
	Extensions Extensions
}

func (c *StreamChunk) Fields() []any {
	return []any{&c.Seq, &c.Stream, &c.Last, &c.At, &c.Attempt, &c.Step, &c.Restarted, &c.Data, &c.Extensions}
}

func (c *StreamChunk) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceJournals, binary.BigEndian.AppendUint64(streamKey(uid, c.Seq, partStreamChunks, c.Stream), uint64(c.Last))
}

// Size is like Step.Size. It includes room for the chunk's StreamWriter.
func (c *StreamChunk) Size() int64 {
	const fixed = 96
	return int64(fixed + 2*(len(c.Stream)+len(c.Step)) + len(c.Data))
}

// SetValues sets Data.
func (c *StreamChunk) SetValues(values []PackedValue) {
	var b []byte
	for _, v := range values {
		b = appendString(b, string(v))
	}
	c.Data = string(b)
}

// Values returns as many values as can be read.
func (c *StreamChunk) Values() (values []PackedValue) {
	for r := (Reader{Rest: []byte(c.Data)}); len(r.Rest) > 0; {
		v := r.str()
		if r.Bad {
			break
		}
		values = append(values, PackedValue(v))
	}
	return values
}

// StreamWriter is the last call of a step's function, or without a Step the last start of the handler, that has written to a stream.
// It is deleted with its last chunk, so there are never more of these rows than chunks.
type StreamWriter struct {
	Seq          uint64
	Stream, Step string
	// ID is the writer of its batches, and Written the number of their values.
	ID      string
	Written int64
	// ContinuedBy is that of the RunState, which changes when the task continues. Last is that of its last chunk.
	ContinuedBy uint64
	Last        int64
	Extensions  Extensions
}

func (w *StreamWriter) Fields() []any {
	return []any{&w.Seq, &w.Stream, &w.Step, &w.ID, &w.Written, &w.ContinuedBy, &w.Last, &w.Extensions}
}

func (w *StreamWriter) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceJournals, append(streamKey(uid, w.Seq, partStreamWriters, w.Stream), w.Step...)
}
