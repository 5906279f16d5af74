package journal

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// WriteStream adds a batch that the frontend has checked. Call it once for each Run.
func (r *Run) WriteStream(batch *v1.WriteStreamsRequest_StreamBatch) error {
	if err := r.CheckLease(); err != nil {
		return err
	}
	streams := r.head.Streams()
	at := indexOfStream(streams, batch.GetStream())
	if at < 0 && len(streams) >= api.MaxStreams {
		return refusal(reason.TooManyStreams, "stream %q: a task can have at most %d streams", batch.GetStream(), api.MaxStreams)
	}
	if at < 0 {
		at = len(streams)
		streams = append(streams, rows.StreamHead{Name: batch.GetStream()})
	}
	stream := &streams[at]

	values := batch.GetValues()
	offset := int64(batch.GetOffset())
	writer := &rows.StreamWriter{Seq: r.task.Seq, Stream: stream.Name, Step: batch.GetStep()}
	// After a continuation, a step of the same name is another step.
	known := r.get(writer) && writer.ContinuedBy == r.state.ContinuedBy
	restarted := known && writer.ID != batch.GetWriter()
	if known && !restarted {
		repeated := min(max(writer.Written-offset, 0), int64(len(values)))
		values = values[repeated:]
		stream.Last += max(offset-writer.Written, 0)
	}
	if len(values) == 0 {
		return nil
	}

	stream.Last += int64(len(values))
	chunk := &rows.StreamChunk{Seq: r.task.Seq, Stream: stream.Name, Last: stream.Last, At: r.Wall, Attempt: r.lease.Attempt, Step: writer.Step, Restarted: restarted}
	chunk.SetValues(packed(values))
	stream.Bytes += chunk.Size()
	r.trimStream(stream, writer.Step)
	writer.ID = batch.GetWriter()
	writer.Written = offset + int64(len(batch.GetValues()))
	writer.ContinuedBy = r.state.ContinuedBy
	writer.Last = stream.Last
	r.put(chunk)
	r.put(writer)
	r.head.SetStreams(streams)
	r.setFlag(rows.FlagLogged)
	r.edit.Logged = true
	return nil
}

func indexOfStream(streams []rows.StreamHead, name string) int {
	return slices.IndexFunc(streams, func(s rows.StreamHead) bool { return s.Name == name })
}

func packed(values []*v1.Value) []rows.PackedValue {
	all := make([]rows.PackedValue, len(values))
	for i, v := range values {
		all[i] = convert.Value(v).Pack()
	}
	return all
}

// trimStream drops the oldest chunks of a stream that is too large, with their writers. That of the step which is writing stays.
func (r *Run) trimStream(stream *rows.StreamHead, writing string) {
	if stream.Bytes <= api.MaxStreamBytes {
		return
	}
	lastOf := map[string]int64{}
	r.eachStreamChunk(*stream, 0, func(old *rows.StreamChunk) bool {
		r.delete(old)
		lastOf[old.Step] = old.Last
		stream.From = old.Last + 1
		stream.Bytes -= old.Size()
		return stream.Bytes > api.MaxStreamBytes
	})
	delete(lastOf, writing)
	for _, step := range slices.Sorted(maps.Keys(lastOf)) {
		writer := &rows.StreamWriter{Seq: r.task.Seq, Stream: stream.Name, Step: step}
		if r.get(writer) && writer.Last == lastOf[step] {
			r.delete(writer)
		}
	}
}

// eachStreamChunk calls fn for the stored chunks from an entry on, until it returns false.
func (r *Run) eachStreamChunk(stream rows.StreamHead, from int64, fn func(*rows.StreamChunk) bool) {
	first := &rows.StreamChunk{Seq: r.task.Seq, Stream: stream.Name, Last: max(from, stream.From)}
	end := &rows.StreamChunk{Seq: r.task.Seq, Stream: stream.Name, Last: rows.Never}
	r.err = cmp.Or(r.err, rows.Each(r.View, r.UID, first, end, fn))
}

// ReadStream returns a page of the entries after a cursor, without the state of the task. If refused is set, there is no page.
func ReadStream(s Site, f *rows.Found, name string, cursor int64) (page *v1.ReadStreamResponse, refused, err error) {
	r := Open(s, f)
	streams := r.head.Streams()
	stream := rows.StreamHead{Name: name}
	if at := indexOfStream(streams, name); at >= 0 {
		stream = streams[at]
	}
	switch {
	case r.err != nil:
		return nil, nil, r.err
	case r.wasRemoved(cursor):
		return nil, refusal(reason.StreamNotKept, "task %s has ended, and its streams are gone: keep_completed is over, or it was purged or erased", f.ID), nil
	case cursor > stream.Last:
		return nil, refusal(reason.InvalidRequest, "the cursor is %d, but stream %q of task %s ends at %d", cursor, name, f.ID, stream.Last), nil
	case cursor < 0:
		cursor = max(stream.Last+cursor, 0)
	}
	page = r.streamPage(stream, cursor)
	page.Done = !page.More && (f.Gone || f.State == rows.StoredDead)
	if page.Done && stream.Last == 0 && len(streams) > 0 {
		page.Warning = fmt.Sprintf("task %s has no stream %q, but it has %q", f.ID, name, namesOf(streams))
	} else if page.Done && len(streams) == 0 && f.Ended == rows.EndingCancelled && !f.Kept.Whole() {
		page.Warning = fmt.Sprintf("task %s was cancelled; if it was purged or erased, whatever it had written is gone", f.ID)
	} else if page.Done && page.Cursor < stream.Last {
		page.Warning = fmt.Sprintf("the last %d entries of stream %q of task %s were damaged, and are lost", stream.Last-page.Cursor, name, f.ID)
	}
	return page, nil, r.err
}

// wasRemoved reports whether an ended task has, or may have, lost its journal. A reader with a cursor has seen that there was one.
func (r *Run) wasRemoved(cursor int64) bool {
	f := r.task
	if !f.Gone || r.head != (rows.Journal{Seq: f.Seq}) {
		return false
	}
	if k := f.Kept; k != nil && (k.HasJournal() || (!k.Whole() && r.Wall-k.CompletedAt > rows.OutcomeWindow)) {
		return true
	}
	return cursor > 0 || f.Recalled
}

func (r *Run) streamPage(stream rows.StreamHead, cursor int64) *v1.ReadStreamResponse {
	page := &v1.ReadStreamResponse{Cursor: cursor}
	size := 0
	r.eachStreamChunk(stream, cursor+1, func(chunk *rows.StreamChunk) bool {
		values := chunk.Values()
		for i, value := range values {
			number := chunk.Last - int64(len(values)-1-i)
			if number <= cursor {
				continue
			}
			page.More = size >= api.MaxStreamBatchBytes
			if page.More {
				return false
			}
			size += api.LogLineOverhead + len(value) + len(chunk.Step)
			page.Entries = append(page.Entries, &v1.StreamEntry{
				Number: number, Value: convert.ValueProto(value.Unpack()), Time: timestamp(chunk.At), Attempt: chunk.Attempt, Step: chunk.Step,
				Restarted: chunk.Restarted && i == 0, Dropped: number - page.Cursor - 1,
			})
			page.Cursor = number
		}
		return true
	})
	return page
}

func namesOf(streams []rows.StreamHead) (names []string) {
	for _, s := range streams {
		names = append(names, s.Name)
	}
	return names
}

func (r *Run) streamSummaries() (all []*v1.StreamSummary) {
	for _, s := range r.head.Streams() {
		all = append(all, &v1.StreamSummary{Name: s.Name, Entries: s.Last})
	}
	return all
}
