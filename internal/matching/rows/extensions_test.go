package rows

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// note is a record that has gained extensions.
type note struct {
	Text       string
	Extensions Extensions
}

func (n *note) Fields() []any { return []any{&n.Text, &n.Extensions} }

// earlierNote is the same record before that.
type earlierNote struct{ Text string }

func (n *earlierNote) Fields() []any { return []any{&n.Text} }

var (
	sampleExtensions = Extensions("").With(300, []byte("later")).With(100, []byte{})

	extendBody  = func(b *Body) { b.Extensions = sampleExtensions }
	extendLease = func(l *Lease) { l.Extensions = sampleExtensions }
	tagged      = func(m *Meta) { m.Tagged = true }
)

// versionsWithExtensions are the samples of feature.ExtensibleRows for the baseline.
var versionsWithExtensions = map[string]any{
	"body 4, with options and parents": sample(plainBody, func(b *Body) {
		b.Extensions, b.Format = b.Extensions.WithOptions(Options{1, 2, -1}), FormatJSONBytes
		b.SetParents([]Parent{{sampleID, "parents", "key"}})
	}),
	"meta 7, with kept tasks": sample(plainMeta, tagged, func(m *Meta) {
		m.LastEnded = 1
		m.Kept = KeptCounts{2, 3, [KeptIndexes]int64{4, 5}, 0, 0}
		m.Checkpoints = 6
	}),
	"meta 7, with a trimmed history": sample(plainMeta, tagged, func(m *Meta) {
		m.Kept = KeptCounts{Tasks: 2, Emptied: 1}
		m.Trimmed = &Trimmed{EndedAt: 3, Until: 4, Cause: TrimmedBySize}
	}),
	"kept 1":                 &Kept{1, sampleID, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, "worker", "v1", ""},
	"fires 2, with an owner": sample(ScheduleState{CreatedAt: 1}, func(s *ScheduleState) { s.SetOwner("shop", 2) }),
	"journal 2": sample(Journal{Seq: 1}, func(j *Journal) {
		j.Extend(RunState{1, 2, true, 3, 4, 5, "step", true, true, 6, 7, 8}, []OpenWait{{9, StepSleep, 10}}, []UnreadMessage{{11, MessageNameHash("name"), 12}})
	}),
	"journal 2, with its first start": sample(Journal{Seq: 1}, func(j *Journal) { j.setFirstStart(2) }),
	"step 2":                          sample(Step{Seq: 1, Type: StepNextMessage, State: StepAbandoned}, func(s *Step) { s.SetReplay(Replay{1, "digest", 2, 3, 4}) }),
	"journal 2, with marks and warnings": sample(Journal{Seq: 1}, func(j *Journal) {
		j.SetMarks(Marks{2, 3})
		j.SetWarnings([]string{"first", "second"})
	}),
	"step 2, with its call":            sample(Step{Seq: 1, Type: StepFinish}, func(s *Step) { s.SetCall(Call{"former", "one\ntwo", true, 2}) }),
	"log 2":                            sample(LogChunk{Seq: 1}, func(c *LogChunk) { c.SetOrigins([]LogOrigin{{2, 3}}) }),
	"journal 2, with a stream":         sample(Journal{Seq: 1}, func(j *Journal) { j.SetStreams([]StreamHead{{"answer", 2, 3, 4}}) }),
	"stream 1":                         sample(StreamChunk{1, "answer", 2, 3, 4, "step", true, "", ""}, func(c *StreamChunk) { c.SetValues([]PackedValue{"\x021"}) }),
	"stream writer 1":                  &StreamWriter{1, "answer", "step", "id", 2, 3, 4, ""},
	"sent message 1":                   &SentSlot{SentMessage{1, "hash"}, 2},
	"rewind 1":                         &RewindTo{1, "step"},
	"lease 7, after a failed step":     sample(plainLease, (*Lease).SetRestartsAttempts),
	"reader 1":                         &ResultReader{1, 2, sampleParent, 3},
	"lease 7, with a worker's version": sample(plainLease, func(l *Lease) { l.Extensions = l.Extensions.WithWorkerVersion("v1") }),
	"attempt 2": sample(Attempt{Number: 1, Extensions: Extensions("").WithWorkerVersion("v1")}, func(a *Attempt) {
		a.SetParts(ErrorParts{Type: "type", Message: "message", Stack: "stack", Details: "{}", DetailsFormat: 2})
	}),
	"attempt 2, of a failed step": sample(Attempt{Number: 1}, func(a *Attempt) { a.SetFailedStep("step") }),
	"body 4":                      sample(plainBody, extendBody),
	"body 4, with everything":     sample(plainBody, options, share, constrained, extendBody),
	"lease 7":                     sample(plainLease, extendLease),
	"lease 7, with all":           sample(plainLease, retried, constrainedLease, extended, heartbeat, extendLease),
	"meta 7":                      sample(plainMeta, tagged),
	"meta 7, with polls":          sample(plainMeta, tagged, func(m *Meta) { m.Abandoned.Add(PollIDOf("poll"), 1) }),
	"meta 7, trimmed":             sample(plainMeta, tagged, func(m *Meta) { m.Trimmed = &Trimmed{1, 2, TrimmedBySize} }),
	"meta 7, with timers":         sample(plainMeta, tagged, uncounted),
	"meta 7, with everything":     sample(plainMeta, tagged, sized, held, timers, letters, func(m *Meta) { m.Extensions = sampleExtensions }),
	"dead 2, failed":              &DeadRow{Attempt: 2, Loc: deferred, DeadAt: 3, LastError: "error", Cause: Cause{Kind: CauseFailed}},
	"dead 2, of a parent":         &DeadRow{Loc: deferred, DeadAt: 3, LastError: "error", Cause: Cause{Kind: CauseDependency, ParentQueue: "parents", ParentID: sampleID}},
	"part of an operation 2":      sample(OperationPart{Number: 1}, func(p *OperationPart) { p.Skip(2) }),
	"meta 7, with blocked":        sample(plainMeta, tagged, held, func(m *Meta) { m.Blocked = 5 }),
	"id 1, superseded":            &IDRow{Seq: 1, AddedAt: 2, Loc: deferred, Ending: EndingSuperseded, Into: sampleID, Sequence: 3},
	"id 3": &IDRow{Seq: 1, AddedAt: 2, Loc: deferred, Ending: EndingMoved, Departure: &Departure{
		"letters", "kind", 3, 4, "error", Cause{Kind: CauseDependency, ParentQueue: "parents", ParentID: sampleID}, ErrorParts{"type", "message", "stack", "{}", 2},
	}},
	"outcome 1, outdated": &OutcomeRow{Number: 1, Seq: 2, ID: sampleID, Outcome: OutcomeOutdated, Next: 3, Heir: sampleID},
	"body 3, returned": sample(plainBody, func(b *Body) {
		b.Constraints = &Constraints{Unique: "unique", Flags: FlagLatest, Replaced: 3, Origin: 4}
	}),
	"fires 2, owed": sample(ScheduleState{Next: 3}, func(s *ScheduleState) { s.SetOwed([]int64{1, 2}) }),
	"record 2":      &note{"text", sampleExtensions},
}

func TestExtensions_behaveLikeAMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var e Extensions
	model := map[Tag][]byte{}
	for range 2000 {
		tag := Tag(1 + 40*random.IntN(8))
		if value := make([]byte, random.IntN(200)); random.IntN(3) > 0 {
			e, model[tag] = e.With(tag, value), value
		} else {
			e = e.With(tag, nil)
			delete(model, tag)
		}
		var sorted []byte
		for _, tag := range slices.Sorted(maps.Keys(model)) {
			sorted = appendExtension(sorted, tag, model[tag])
		}
		require.Equal(t, Extensions(sorted), e, "equal contents have equal bytes, which members compare")
		probe := Tag(1 + 40*random.IntN(8))
		value, ok := e.Get(probe)
		require.Equal(t, model[probe] != nil, ok)
		require.Equal(t, model[probe], value)
	}
}

func TestExtensions_doNotMoveTheFieldsThatAreReadInPlace(t *testing.T) {
	for _, changes := range [][]func(*Body){{}, {options}, {options, share}, {constrained}, {options, share, constrained}} {
		without, with := sample(plainBody, changes...).Append(nil), sample(plainBody, append(changes, extendBody)...).Append(nil)
		read := func(row []byte) []any {
			var h Head
			require.NoError(t, h.read(row))
			id, err := BodyID(row)
			priority, key, weight := BodyShare(row)
			value, _ := h.Header("name")
			return []any{id, err, priority, string(key), weight, BodyKind(row), BodyExpiresAt(row), BodyConstraints(row), BodyKey(row), h.Kind, h.Key, value, len(row) - h.size}
		}
		assert.Equal(t, read(without), read(with))
		if BodyConstraints(with) != nil {
			NumberBody(with, &Constraints{Sequence: 77, Lane: 4})
			assert.Equal(t, sample(*sampleConstraints, func(t *Constraints) { t.Sequence, t.Lane = 77, 4 }), BodyConstraints(with))
		}
	}
}

func TestExtensions_aRecordKeepsItsBytesUntilItHasOne(t *testing.T) {
	assert.Equal(t, Encode(&earlierNote{"text"}), Encode(&note{Text: "text"}))
	reused := note{Extensions: sampleExtensions}
	require.NoError(t, Decode(Encode(&earlierNote{"text"}), &reused))
	assert.Equal(t, note{Text: "text"}, reused)
	assert.ErrorIs(t, Decode(Encode(&note{"text", sampleExtensions}), &earlierNote{}), ErrCorrupt, "they would be lost in a rewrite")
}

func TestExtensions_thatAreCutOffOrOutOfOrderAreDamage(t *testing.T) {
	one := func(tag Tag) Extensions { return Extensions("").With(tag, []byte("value")) }
	for _, bad := range []Extensions{one(9)[:4], one(9) + one(9), one(9) + one(8), one(9) + one(1), "\x00\x00"} {
		for _, row := range []any{
			sample(plainBody, func(b *Body) { b.Extensions = bad }),
			sample(plainLease, func(l *Lease) { l.Extensions = bad }),
			sample(plainMeta, tagged, sized, func(m *Meta) { m.Extensions = bad }),
			&note{"text", bad},
		} {
			_, _, err := roundTrip(row)
			assert.ErrorIs(t, err, ErrCorrupt, "%T with %q", row, bad)
		}
	}
}
