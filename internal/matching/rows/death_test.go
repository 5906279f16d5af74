package rows

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
)

var (
	byWorker     = Cause{Kind: CauseFailed}
	byParent     = Cause{Kind: CauseDependency, ParentQueue: "parents", ParentID: sampleID}
	parentIsDead = api.DependencyFailed + ": " + sampleParent.String() + " is dead"
)

func TestDeath_usesTheTextOnlyIfNoCauseWasRecorded(t *testing.T) {
	for name, c := range map[string]struct {
		row  DeadRow
		want Cause
	}{
		"recorded failure":                      {DeadRow{Attempt: 3, LastError: "timeout", Cause: byWorker}, byWorker},
		"recorded failure that imitates a text": {DeadRow{LastError: parentIsDead, Cause: byWorker}, byWorker},
		"recorded dependency with another text": {DeadRow{LastError: "reworded", Cause: byParent}, byParent},
		"old failure":                           {DeadRow{Attempt: 3, LastError: "timeout"}, byWorker},
		"old failure that imitates a text":      {DeadRow{Attempt: 1, LastError: parentIsDead}, byWorker},
		"old dependency":                        {DeadRow{LastError: parentIsDead}, byParent},
		"old dependency without a parent":       {DeadRow{LastError: api.DependencyFailed + ": damaged"}, Cause{Kind: CauseDependency}},
		"set aside by a repair":                 {DeadRow{LastError: "set aside by a repair"}, byWorker},
	} {
		t.Run(name, func(t *testing.T) {
			var f Found
			require.NoError(t, f.setState(StoredDead, c.row.Append(nil)))
			d, ok := f.Death()
			require.True(t, ok)
			require.Equal(t, Death{Attempts: c.row.Attempt, Error: c.row.LastError, Cause: c.want}, d)
			require.Equal(t, c.want.Kind == CauseDependency, f.DiedOfDependency())
			require.False(t, f.DeadLetter())
		})
	}
}

func letter(attempts, text, mark string) *Body {
	return sample(plainBody, func(b *Body) {
		b.Headers = []Header{{api.HeaderOriginQueue, "origin"}, {api.HeaderAttempts, attempts}, {api.HeaderLastError, text}, {api.HeaderDeadLetter, mark}}
	})
}

func TestLetter_isTheSameForABodyAndItsHead(t *testing.T) {
	for name, c := range map[string]struct {
		stored []byte
		want   Death
		letter bool
	}{
		"plain task":       {stored: plainBody.Append(nil)},
		"moved task":       {stored: letter("2", "timeout", "").Append(nil)},
		"old letter":       {letter("2", "timeout", "true").Append(nil), Death{Queue: "origin", Attempts: 2, Error: "timeout", Cause: byWorker}, true},
		"old dependent":    {letter("0", parentIsDead, "true").Append(nil), Death{Queue: "origin", Attempts: 0, Error: parentIsDead, Cause: byParent}, true},
		"recorded cause":   {BodyWithCause(letter("0", "reworded", "true").Append(nil), byParent), Death{Queue: "origin", Attempts: 0, Error: "reworded", Cause: byParent}, true},
		"recorded failure": {BodyWithCause(letter("0", parentIsDead, "true").Append(nil), byWorker), Death{Queue: "origin", Attempts: 0, Error: parentIsDead, Cause: byWorker}, true},
	} {
		t.Run(name, func(t *testing.T) {
			var b Body
			var h Head
			require.NoError(t, b.Decode(c.stored))
			require.NoError(t, h.read(c.stored))
			require.Equal(t, plainBody.Payload, b.Payload)
			for _, decode := range []func() (Death, bool){b.Letter, h.Letter} {
				d, ok := decode()
				if require.Equal(t, c.letter, ok); ok {
					require.Equal(t, c.want, d)
				}
			}
		})
	}
}

func TestDeadLetter_countsAsDeadUntilItFails(t *testing.T) {
	for name, c := range map[string]struct {
		task         StoredTask
		letter, dead bool
	}{
		"waiting":       {StoredTask{}, true, true},
		"first attempt": {StoredTask{State: StoredLeased, Attempt: 1}, true, true},
		"retrying":      {StoredTask{State: StoredScheduled, Attempt: 1}, false, false},
		"next attempt":  {StoredTask{State: StoredLeased, Attempt: 2}, false, false},
		"dead again":    {StoredTask{State: StoredDead, Attempt: 1}, false, true},
	} {
		f := Found{StoredTask: c.task, Body: *letter("2", "timeout", "true")}
		d, dead := f.Death()
		require.Equal(t, []bool{c.letter, c.dead, c.letter}, []bool{f.DeadLetter(), dead, d.Queue == "origin"}, name)
	}
}

func TestMessage_carriesACauseOnlyInItsLastVersion(t *testing.T) {
	for cause, version := range map[Cause]byte{{}: FormatV1, byWorker: extendedRecord, byParent: extendedRecord} {
		m := Message{Number: 4, Kind: MessageMove, ID: sampleID, Body: []byte("body"), Cause: cause}
		stored := m.Append(nil)
		require.Equal(t, version, stored[0])
		back, err := DecodeMessage(4, stored)
		require.NoError(t, err)
		require.Equal(t, m, back)
		_, err = DecodeMessage(4, stored[:len(stored)-len(m.Body)-1])
		require.ErrorIs(t, err, ErrCorrupt)
	}
}

func TestOperationPart_countsSkipsByReason(t *testing.T) {
	p := OperationPart{Skipped: 5}
	for _, reason := range []uint8{3, 1, 3} {
		p.Skip(reason)
	}
	var back OperationPart
	require.NoError(t, Decode(Encode(&p), &back))
	require.Equal(t, []int64{0, 1, 0, 2}, back.Skips())
	require.EqualValues(t, 8, back.Skipped)
}
