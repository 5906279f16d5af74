package rows

import (
	"bytes"
	"cmp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func TestRows_come_back_as_they_were_written(t *testing.T) {
	b := Body{
		ID: routing.TaskID{1, 2}, AddedAt: 5, RunAt: 6, ExpiresAt: 7, MaxAttempts: 8, LeaseTime: 9,
		Retry: &RetryPolicy{time.Second, time.Minute, 1.5, 0.1}, Kind: "kind",
		Headers: []Header{{"a", "b"}, {"", ""}}, Payload: []byte("payload"), Format: 2,
	}
	for _, change := range []func(*Body){
		func(*Body) {}, func(b *Body) { b.RunAt = 0 }, func(b *Body) { b.ExpiresAt = 0 }, func(b *Body) { b.Headers = nil },
		func(b *Body) { b.Retry, b.MaxAttempts, b.LeaseTime = nil, 0, 0 }, func(b *Body) { b.Payload = []byte{} },
		func(b *Body) { b.Priority, b.Weight, b.FairKey = 5, 0.5, "tenant" }, func(b *Body) { b.FairKey, b.RunAt = "x", 0 },
		func(b *Body) {
			b.Constraints = &Constraints{Key: "key", Unique: "value", Flags: FlagWaits, Sequence: 3}
		},
		func(b *Body) { b.Constraints = &Constraints{Unique: "value", Replaced: 300} },
	} {
		want, got := b, Body{}
		change(&want)
		row := want.Append(nil)
		require.NoError(t, got.Decode(row))
		require.Equal(t, want, got)
		require.Equal(t, want.ExpiresAt, BodyExpiresAt(row))
		require.Equal(t, want.AddedAt, BodyAddedAt(row))
		require.Equal(t, want.Kind, string(BodyKind(row)))
		id, err := BodyID(row)
		require.NoError(t, err)
		require.Equal(t, want.ID, id)
		priority, key, weight := BodyShare(row)
		require.Equal(t, cmp.Or(want.Priority, DefaultPriority), priority)
		require.Equal(t, want.FairKey, string(key))
		require.Equal(t, cmp.Or(want.Weight, 1), weight)
	}

	l := Lease{Attempt: 3, Deadline: 4, Duration: 5, ReadyAt: 6, Nonce: 7, ID: routing.TaskID{9}, AddedAt: 8, Loc: Location{Priority: 3, Pass: 12},
		Identity: "w", LastError: "e", Policy: AttemptPolicy{2, &RetryPolicy{1, 2, 3, 4}}}
	var l2 Lease
	require.NoError(t, l2.decode(l.Append(nil)))
	require.Equal(t, l, l2)
	l.StartedAt = l.Deadline - l.Duration
	require.EqualValues(t, formatV3, l.Append(nil)[0], "a lease that was never extended needs no bytes for its start")
	require.NoError(t, l2.decode(l.Append(nil)))
	require.Equal(t, l, l2)
	plain := len(l.Append(nil))
	l.Heartbeat = 15
	require.Len(t, l.Append(nil), plain+2)
	l.StartedAt--
	require.NoError(t, l2.decode(l.Append(nil)))
	require.Equal(t, l, l2)

	s := Scheduled{Attempt: 2, Loc: Location{Deferred: true}, LastError: "x"}
	var s2 Scheduled
	require.NoError(t, s2.Decode(s.Append(nil)))
	require.Equal(t, s, s2)

	d := DeadRow{Attempt: 2, Loc: Location{Priority: 5}, DeadAt: 77, LastError: "x"}
	var d2 DeadRow
	require.NoError(t, d2.decode(d.Append(nil)))
	require.Equal(t, d, d2)

	i := IDRow{Seq: 4, AddedAt: 5, Loc: Location{Priority: 3, Pass: 99}, Ending: EndingExpired}
	var i2 IDRow
	require.NoError(t, i2.Decode(i.Append(nil)))
	require.Equal(t, i, i2)

	m := Meta{UID: 1, RangeID: 2, Batch: 3, NextSeq: 4, LastAdded: -5, Bytes: 9, Counts: Counts{11, 6, 7, 8, 7}}
	m.Used = 1<<1 | 1<<5
	m.Priorities[1] = priorityMeta{10, 11, 12, 13}
	m.Priorities[5] = priorityMeta{1, 0, 0, 0}
	var m2 Meta
	require.NoError(t, m2.Decode(m.Append(nil)))
	require.Equal(t, m, m2)
	for _, letter := range []uint64{0, 3} {
		m.Spared, m.FirstLetter = Spared{Returned: 1, Before: 2, Moved: 3}, letter
		require.NoError(t, m2.Decode(m.Append(nil)))
		require.Equal(t, m, m2)
	}

	tok := routing.Token{UID: 1, Seq: 2, Nonce: 3, ID: routing.TaskID{4}, Sticky: "w"}
	tok2, ok := routing.ParseToken(tok.Append(nil))
	require.True(t, ok)
	require.Equal(t, tok, tok2)
}

func TestRow_of_another_version_is_refused(t *testing.T) {
	var m Meta
	row := m.Append(nil)
	row[0] = MetaVersion + 1
	require.ErrorContains(t, m.Decode(row), "use the one that wrote it")
}

// FuzzRows decodes anything without a panic, and what decodes is written back the
// same way.
func FuzzRows(f *testing.F) {
	b := Body{ID: routing.TaskID{1}, Kind: "k", Headers: []Header{{"a", "b"}}, Retry: &RetryPolicy{1, 2, 3, 4}, Payload: []byte("p")}
	f.Add(b.Append(nil))
	l := Lease{Identity: "w", Policy: AttemptPolicy{2, &RetryPolicy{1, 2, 3, 4}}}
	f.Add(l.Append(nil))
	for _, row := range versionsWithExtensions {
		stored, _, _ := roundTrip(row)
		f.Add(stored)
	}
	s := Scheduled{LastError: "x"}
	f.Add(s.Append(nil))
	var w Batch
	w.Begin(1, 2, 3, "key")
	w.PutBody(Location{Priority: 3}, 1, 2, []byte("b"))
	f.Add(w.Args)
	f.Fuzz(func(t *testing.T, row []byte) {
		var b Body
		if b.Decode(row) == nil {
			require.Equal(t, b.Kind, string(BodyKind(row)))
			var again Body
			if err := again.Decode(b.Append(nil)); err != nil {
				t.Fatal(err)
			}
		}
		var l Lease
		if l.decode(row) == nil {
			var again Lease
			if err := again.decode(l.Append(nil)); err != nil {
				t.Fatal(err)
			}
		}
		var s Scheduled
		_ = s.Decode(row)
		var d DeadRow
		_ = d.decode(row)
		var i IDRow
		_ = i.Decode(row)
		var m Meta
		_ = m.Decode(row)
		_, _ = routing.ParseToken(row)
		_ = bodyExpiresAtSafe(row)
		var w Write
		if w.Decode(row) == nil {
			for len(w.Ops) > 0 {
				if _, _, _, _, err := w.Next(); err != nil {
					break
				}
			}
		}
	})
}

func bodyExpiresAtSafe(row []byte) int64 {
	if _, err := BodyID(row); err != nil {
		return 0
	}
	return BodyExpiresAt(row)
}

func TestKeys_sort_as_numbers(t *testing.T) {
	require.Negative(t, bytes.Compare(appendSeqKey(nil, 1, 255), appendSeqKey(nil, 1, 256)))
	require.Negative(t, bytes.Compare(AppendTimerKey(nil, 1, 5, 9), AppendTimerKey(nil, 1, 6, 1)))
	require.Negative(t, bytes.Compare(appendSeqKey(nil, 1, 1<<63), UIDEnd(1)))
}
