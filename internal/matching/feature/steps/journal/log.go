package journal

import (
	"cmp"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Log adds a batch of lines that the frontend has cut to size. Call it once for each Run.
func (r *Run) Log(batch *v1.AppendLogsRequest_Batch) {
	h := &r.head
	if id := batch.GetId(); id != "" && id == h.LogBatch {
		return
	}
	r.setFlag(rows.FlagLogged)
	lines := make([]rows.LogLine, len(batch.GetLines()))
	for i, l := range batch.GetLines() {
		lines[i] = rows.LogLine{At: r.Wall, Level: l.GetLevel(), Step: l.GetStep(), Text: l.GetText()}
		if l.GetTime() != nil {
			lines[i].At = l.GetTime().AsTime().UnixNano()
		}
	}
	if r.state.LogNonce != r.lease.Nonce || batch.GetRestarted() {
		r.state.LogNonce = r.lease.Nonce
		r.state.LogRuns++
	}
	h.LogBatch = batch.GetId()
	r.edit.Logged = true
	h.LogLines += int64(batch.GetDropped()) + int64(len(lines))
	if len(lines) == 0 {
		return
	}
	chunk := &rows.LogChunk{Seq: h.Seq, Last: h.LogLines, Attempt: r.lease.Attempt}
	chunk.SetLines(lines)
	if !r.OldFormat {
		chunk.SetOrigins(r.originsOf(batch))
	}
	r.put(chunk)
	h.LogBytes += chunk.Size()
	if h.LogBytes > api.MaxLogBytes {
		r.eachChunk(0, func(old *rows.LogChunk) bool {
			r.delete(old)
			h.LogFrom = old.Last + 1
			h.LogBytes -= old.Size()
			return h.LogBytes > api.MaxLogBytes
		})
	}
}

func (r *Run) originsOf(batch *v1.AppendLogsRequest_Batch) []rows.LogOrigin {
	origins := make([]rows.LogOrigin, len(batch.GetLines()))
	for i, l := range batch.GetLines() {
		origins[i] = rows.LogOrigin{Run: r.state.LogRuns, StepAttempt: l.GetStepAttempt()}
	}
	return origins
}

// eachChunk calls fn for the stored chunks from a line on, until it returns false.
func (r *Run) eachChunk(from int64, fn func(*rows.LogChunk) bool) {
	h := &r.head
	r.err = cmp.Or(r.err, rows.Each(r.View, r.UID, &rows.LogChunk{Seq: h.Seq, Last: max(from, h.LogFrom)}, &rows.LogChunk{Seq: h.Seq, Last: rows.Never}, fn))
}

// ReadLog returns a page of the lines after a cursor, without the state of the task.
func ReadLog(s Site, f *rows.Found, cursor int64) (*v1.ReadLogResponse, error) {
	r := Open(s, f)
	page := &v1.ReadLogResponse{Cursor: r.head.LogLines}
	if cursor = min(cursor, page.Cursor); cursor < 0 {
		cursor = max(page.Cursor+cursor, 0)
	}
	size := 0
	r.eachChunk(cursor+1, func(chunk *rows.LogChunk) bool {
		lines := chunk.Lines()
		origins := make([]rows.LogOrigin, len(lines))
		copy(origins, chunk.Origins())
		for i, l := range lines {
			number := chunk.Last - int64(len(lines)-1-i)
			if page.More = size >= api.MaxLogBatchBytes; page.More {
				page.Cursor = number - 1
				return false
			}
			if number > cursor {
				size += api.LogLineOverhead + len(l.Text) + len(l.Step)
				page.Lines = append(page.Lines, &v1.LogLine{Text: l.Text, Level: l.Level, Step: l.Step, Time: timestamp(l.At), Number: number, Attempt: chunk.Attempt,
					Run: unlessZero(origins[i].Run), StepAttempt: unlessZero(origins[i].StepAttempt)})
			}
		}
		return true
	})
	page.Dropped = page.Cursor - cursor - int64(len(page.Lines))
	page.Done = !page.More && (f.Gone || f.State == rows.StoredDead)
	return page, r.err
}
