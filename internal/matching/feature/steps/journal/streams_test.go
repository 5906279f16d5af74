package journal_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

type batch = v1.WriteStreamsRequest_StreamBatch

func (r *rig) write(b *batch, texts ...string) error {
	for _, text := range texts {
		b.Values = append(b.Values, &v1.Value{Payload: []byte(text), PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_TEXT.Enum()})
	}
	run := r.openLeased()
	err := run.WriteStream(b)
	r.apply(run)
	return err
}

func (r *rig) readStream(name string, cursor int64) (*v1.ReadStreamResponse, error) {
	page, refused, err := journal.ReadStream(r.site, &r.task, name, cursor)
	require.NoError(r, err)
	return page, refused
}

// shown returns a stream's entries, with "!" before a restart and a "_" for each that is missing.
func (r *rig) shown(name string, cursor int64) (text string) {
	page, err := r.readStream(name, cursor)
	require.NoError(r, err)
	for _, e := range page.GetEntries() {
		text += strings.Repeat("_", int(e.GetDropped()))
		if e.GetRestarted() {
			text += "!"
		}
		text += string(e.GetValue().GetPayload())
	}
	return text
}

func TestStream_storesRepeatedValuesOnceAndReportsSkippedOnes(t *testing.T) {
	r := newRig(t)
	require.NoError(t, r.write(&batch{Stream: "s", Writer: "w"}, "a", "b"))
	require.NoError(t, r.write(&batch{Stream: "s", Writer: "w"}, "a", "b"))
	require.NoError(t, r.write(&batch{Stream: "s", Writer: "w", Offset: 1}, "b", "c"))
	require.NoError(t, r.write(&batch{Stream: "s", Writer: "w", Offset: 5}, "f"))
	require.Equal(t, "abc__f", r.shown("s", 0))
	require.Equal(t, "f", r.shown("s", -1))
}

func TestStream_marksOnlyAnotherCallOfTheSameStepAsARestart(t *testing.T) {
	r := newRig(t)
	require.NoError(t, r.write(&batch{Stream: "s", Step: "one", Writer: "1"}, "a"))
	r.attempt(2)
	require.NoError(t, r.write(&batch{Stream: "s", Step: "two", Writer: "2"}, "b"))
	require.NoError(t, r.write(&batch{Stream: "s", Step: "one", Writer: "3"}, "c", "d"))
	r.record(&journal.Record{Type: v1.StepType_STEP_TYPE_CONTINUE, JournalVersion: api.JournalParallel})
	r.attempt(1)
	require.NoError(t, r.write(&batch{Stream: "s", Step: "one", Writer: "4"}, "e"))
	require.Equal(t, "ab!cde", r.shown("s", 0))
	require.Equal(t, "de", r.shown("s", 3))
}

func TestStream_dropsOnlyItsOwnOldestEntriesWithTheirWriters(t *testing.T) {
	r := newRig(t)
	require.NoError(t, r.write(&batch{Stream: "s", Writer: "w"}, "kept"))
	const batches = 40
	for i := range batches {
		require.NoError(t, r.write(&batch{Stream: "s2", Step: fmt.Sprint(i), Writer: "w"}, strings.Repeat("x", api.MaxStreamValueBytes)))
		r.log(fmt.Sprint(i), strings.Repeat("x", api.MaxLogBytes/20))
	}
	require.Equal(t, "kept", r.shown("s", 0))
	require.LessOrEqual(t, r.bytes, int64(api.MaxStreamBytes+api.MaxLogBytes))
	page, err := r.readStream("s2", 0)
	require.NoError(t, err)
	first := page.GetEntries()[0]
	require.True(t, page.GetMore())
	require.Positive(t, first.GetDropped())
	require.Equal(t, first.GetDropped()+1, first.GetNumber())

	writers := 0
	require.NoError(t, rows.Each(r.store, uid, &rows.StreamWriter{Seq: seq, Stream: "s2"}, &rows.StreamWriter{Seq: seq, Stream: "s3"}, func(*rows.StreamWriter) bool {
		writers++
		return true
	}))
	require.EqualValues(t, batches-first.GetDropped(), writers)
}

func TestStream_aReaderIsToldWhyItGetsNothing(t *testing.T) {
	r := newRig(t)
	require.NoError(t, r.write(&batch{Stream: "answer", Writer: "w"}, "a"))
	r.task.Gone = true
	page, err := r.readStream("anser", 0)
	require.NoError(t, err)
	require.Contains(t, page.GetWarning(), `"answer"`)

	var b rows.Batch
	b.DeleteJournal(uid, seq)
	require.NoError(t, (&rows.Write{Ops: b.Args}).Apply(r.store))
	_, err = r.readStream("answer", 1)
	require.Equal(t, reason.StreamNotKept, reason.Of(err))
	r.task.Kept = &rows.Kept{CompletedAt: r.site.Wall - 2*rows.OutcomeWindow}
	_, err = r.readStream("answer", 0)
	require.Equal(t, reason.StreamNotKept, reason.Of(err))
}
