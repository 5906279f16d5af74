package rows

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/baseline"
)

// The samples below never change, since the baseline has their bytes. A new field gets a new sample.

var (
	sampleID          = routing.TaskID{0xa0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 0xaf}
	sampleConstraints = &Constraints{Key: "key", Unique: "unique", Flags: FlagWaits, Sequence: 31, Lane: 2, Replaced: 300}
	sampleRetry       = &RetryPolicy{Initial: 1000, Max: 2000, Multiplier: 1.5, Jitter: 0.25}
	sampleParent      = Address{Queue: "parents", Partition: 3, ID: sampleID}
	inBacklog         = Location{Priority: 2, Pass: 200}
)

// sample returns base after the changes.
func sample[T any](base T, changes ...func(*T)) *T {
	for _, change := range changes {
		change(&base)
	}
	return &base
}

var (
	plainBody = Body{ID: sampleID, AddedAt: 1_700_000_000e9, Kind: "kind", Payload: []byte("payload")}
	options   = func(b *Body) {
		b.RunAt, b.ExpiresAt, b.MaxAttempts, b.LeaseTime, b.Retry, b.Headers, b.Format = 11, 12, 13, 14, sampleRetry, []Header{{"name", "value"}}, 2
	}
	share       = func(b *Body) { b.Priority, b.Weight, b.FairKey = 5, 0.5, "tenant" }
	constrained = func(b *Body) { b.Constraints = sampleConstraints }

	plainLease = Lease{
		Attempt: 2, Size: 300, Deadline: 5000, Duration: 1000, StartedAt: 4000, ReadyAt: 21, Nonce: 22, ID: sampleID, AddedAt: 23,
		Loc: inBacklog, Identity: "worker",
	}
	retried          = func(l *Lease) { l.Loc, l.LastError, l.Policy = deferred, "error", AttemptPolicy{7, sampleRetry} }
	constrainedLease = func(l *Lease) { l.Constraints = sampleConstraints }
	extended         = func(l *Lease) { l.StartedAt = 3000 }
	heartbeat        = func(l *Lease) { l.Heartbeat = 15 }

	plainMeta = Meta{
		UID: 1, RangeID: 2, Batch: 3, NextSeq: 400, LastAdded: 5, Counts: Counts{Fresh: 6, Leased: 7, Dead: 8},
		Priorities: [MaxPriority + 1]priorityMeta{3: {6, 9, 10, 11}}, Used: 1 << 3,
	}
	sized  = func(m *Meta) { m.Bytes = 12_000 }
	held   = func(m *Meta) { m.Counts.Held = 13 }
	timers = func(m *Meta) {
		m.Counts.Scheduled, m.Timers = 14, TimerCounts{Retries: 4, Marks: [2]Mark{{15, 16, 2, 0}, {17, 18, 3, 1}}}
	}
	uncounted = func(m *Meta) { m.Counts.Scheduled, m.Timers.Unknown = 14, true }
	letters   = func(m *Meta) { m.Spared, m.FirstLetter, m.WorkedAt = Spared{1, 19, 2}, 20, 21 }
)

var versionsOfBase = map[string]any{
	"body 1, plain":       sample(plainBody),
	"body 1, all options": sample(plainBody, options),
	"body 2":              sample(plainBody, options, share),
	"body 3":              sample(plainBody, options, share, constrained),
	"lease 3, plain":      sample(plainLease),
	"lease 3, of a retry": sample(plainLease, retried),
	"lease 4":             sample(plainLease, constrainedLease),
	"lease 5":             sample(plainLease, extended),
	"lease 6":             sample(plainLease, heartbeat),
	"lease with a poll":   sample(plainLease, func(l *Lease) { l.Extensions = l.Extensions.WithPoll(PollRef{PollIDOf("poll"), 45}) }),
	"lease of a backup":   sample(plainLease, func(l *Lease) { l.Extensions = l.Extensions.With(tagRestored, []byte{1}) }),
	"body, placeholder": sample(plainBody, func(b *Body) {
		b.Payload = make([]byte, minLatePayload)
		_ = b.Decode(Placeholder(b.Append(nil)))
	}),
	"lease 6, 5 and 4":     sample(plainLease, retried, constrainedLease, extended, heartbeat),
	"meta 3":               sample(plainMeta),
	"meta 4":               sample(plainMeta, sized),
	"meta 4, with timers":  sample(plainMeta, sized, uncounted),
	"meta 5":               sample(plainMeta, sized, held),
	"meta 6":               sample(plainMeta, sized, held, timers),
	"meta 6, with letters": sample(plainMeta, sized, held, timers, letters),

	"timer 1":        &Scheduled{Attempt: 2, Loc: deferred, LastError: "error"},
	"timer 2":        &Scheduled{Attempt: 2, Admitted: true, Loc: deferred},
	"dead 1":         &DeadRow{Attempt: 2, Loc: deferred, DeadAt: 3, LastError: "error"},
	"held 1":         &Held{Reasons: HeldByKey, Attempt: 2, At: -3, LastError: "error", Place: inBacklog},
	"id 1":           &IDRow{Seq: 1, AddedAt: 2, Loc: deferred, Ending: EndingCancelled},
	"id 1, merged":   &IDRow{Seq: 1, AddedAt: 2, Loc: deferred, Ending: EndingMerged, Into: sampleID, Sequence: 3},
	"id 1, expired":  &IDRow{Seq: 1, AddedAt: 2, Loc: deferred, Ending: EndingExpired, ExpiredAt: 4},
	"id 2":           &IDRow{Seq: 1, AddedAt: 2, Loc: inBacklog},
	"id 2, admitted": &IDRow{Seq: 1, AddedAt: 2, Loc: inBacklog, Sequence: 3, AdmittedAt: 4},

	"attempt 1":               &Attempt{Number: 1, StartedAt: 2, EndedAt: 3, Expired: true, Worker: "worker", Error: "error"},
	"wait 1":                  &Wait{Seq: 1, Token: 2, Rank: 3, IgnoreFailures: true, Open: 4, Size: 5, Joined: 6, Done: 7, Dead: sampleParent},
	"edge 1":                  &Edge{Seq: 1, Token: 2, Parent: sampleParent, Joins: 3, Done: true},
	"watch 1":                 &Watch{Seq: 1, ID: sampleID, Token: 2, Dependent: sampleParent, Since: 3},
	"outcome 1":               &OutcomeRow{Number: 1, Seq: 2, ID: sampleID, Outcome: OutcomeCompleted, Next: 3},
	"outcome 1, by operation": &OutcomeRow{Number: 1, Seq: 2, ID: sampleID, Outcome: EndingSelected.Outcome(), Next: 3, Operation: 4},
	"operation 1":             &Operation{ID: "id", Number: 1, EndedAt: 2, Data: "data"},
	"part of an operation 1":  &OperationPart{Number: 1, Phase: 2, Cursor: "from", End: "to", Pending: "ids", Examined: 3, Changed: 4, Skipped: 5, Done: true},
	"fires 1": &ScheduleState{
		CreatedAt: 1, Next: 2, PlannedAt: 3, Due: 4, Paused: true, RunTask: sampleID, RunAt: 5, LastTask: routing.TaskID{1}, LastKey: "key",
		LastFire: 6, LastMissed: 7, Fired: 8, Skipped: 9, LastMessage: 10,
	},
}

// writes are the rows that a Batch encodes by itself, and the keys of all.
var writes = map[string]func(*Batch){
	"backlog":  func(b *Batch) { b.PutBody(inBacklog, 1, 2, []byte("body")) },
	"deferred": func(b *Batch) { b.PutBody(deferred, 1, 2, []byte("body")) },
	"move":     func(b *Batch) { b.ParkBody(inBacklog, 1, 2) },
	"deletion": func(b *Batch) { b.DeleteBody(inBacklog, 1, 2, 0) },
	"separate body": func(b *Batch) {
		b.SeparateBodies = true
		b.PutBody(inBacklog, 1, 2, make([]byte, SeparateBytes))
		b.Args = b.Args[:len(b.Args)-SeparateBytes]
	},
	"deletion of a separate body": func(b *Batch) { b.DeleteBody(inBacklog, 1, 2, SeparateBytes) },
	"range":                       func(b *Batch) { b.DeleteExpiries(1, []byte("end")) },
	"timer":                       func(b *Batch) { b.PutTimer(1, 3+OwnTime, 2, &Scheduled{}) },
	"id":                          func(b *Batch) { b.PutID(1, sampleID, &IDRow{}) },
	"pass":                        func(b *Batch) { b.PutPass(1, 2, "tenant", 300) },
	"late":                        func(b *Batch) { b.PutRow(SpaceLate, 1, 2, Late(3)) },
	"late with a timeout":         func(b *Batch) { b.PutRow(SpaceLate, 1, 2, TimedLate{3, 4}) },
	"clock":                       func(b *Batch) { b.Change(Change{SpaceClock, nil, TimeNote{1, 2, 3}.Append(nil)}) },
	"expiry":                      func(b *Batch) { b.PutExpiry(1, 3, 2, sampleID) },
	"attempt":                     func(b *Batch) { b.PutAttempt(1, 2, &Attempt{Number: 13}) },
	"line":                        func(b *Batch) { b.PutInLine(1, "key", Position{Priority: 2, Pass: 3, Seq: 4}, sampleID, true) },
	"key": func(b *Batch) {
		second := &Lane{Number: 4, Admitted: 1, Last: 9, Low: 8, Others: &[Flows]uint64{5: 12}}
		b.Change(Change{SpaceKeys, nil, (&KeyRow{Tasks: 3, Epoch: 4, Lanes: Lane{Number: 2, Flow: 1, Waiting: 2, Last: 7, Low: 5, Next: second}}).Append(nil)})
	},
	"claim": func(b *Batch) {
		c := &Claim{ClaimRef{UniqueName{Key: "key", Value: "value"}, ClaimDead, 2}, Original{sampleID, 3}, true, 4, 5e9, 0, 0}
		b.PutClaim(1, c)
		b.PutClaimExpiry(1, c.WindowExpiry())
	},
	"lapse of a completed task": func(b *Batch) {
		b.PutClaimExpiry(1, ClaimExpiry{At: 2, ClaimRef: ClaimRef{UniqueName{Value: "value"}, ClaimCompleted, 3}, Heir: sampleID, Age: 4})
	},
	"outbox": func(b *Batch) {
		b.PutStream(1, TaskStream("queue"), 2)
		b.PutMessage(1, NoteStream("queue", 3), &Message{Number: 4, Kind: MessageMove, ID: sampleID, Body: []byte("body")})
	},
	"receipt":  func(b *Batch) { b.PutReceipt(1, &Receipt{routing.Root("namespace", "queue"), 2, 3}) },
	"alarm":    func(b *Batch) { b.SetAlarm(1, Alarm{2, routing.Root("namespace", "queue")}) },
	"schedule": func(b *Batch) { b.ReplaceSchedule(1, nil, &Schedule{Name: "name", Spec: []byte("spec")}) },
	"allowances": func(b *Batch) {
		report := allowance.Report{UID: 1, Used: 2, Returned: 3}
		b.PutAllowanceReport(report)
		b.PutAllowanceLedger(1, allowance.State{Free: 0.5, At: 4})
		b.PutAllowanceAccount(1, 5, allowance.Account{Report: report, Granted: 16})
		b.PutKeyTokens(1, "tenant", KeyTokens{0.25, 7, 2})
	},
	"kept": func(b *Batch) {
		b.KeepBody(inBacklog, 1, 2, nil)
		b.PutRow(SpaceResults, 1, 2, &Value{2, []byte("{}")})
		b.ChangeKept(1, nil, &Kept{Seq: 2, ResultUntil: 3, ResultSize: 4, BodyUntil: 5, BodySize: 6})
		b.Change(Delete(1, &ResultReader{Seq: 2, Token: 3}))
	},
	"withdrawal": func(b *Batch) {
		link := HandlerLink{sampleID, "refunds", "orders", 3, 4}
		b.PutRow(SpaceDead, 1, 2, &DeadRow{Cause: Cause{Kind: CauseFailed, Handler: &link}})
		b.PutRow(SpaceHeld, 1, 2, &Held{Reasons: HeldByHandler})
		b.Change(Put(1, &Withdrawal{2, link, 5, true}))
	},
	"cancellation": func(b *Batch) {
		b.KeepCancelled(inBacklog, 1, 2)
		b.PutRow(SpaceStopping, 1, 2, &Lease{Constraints: &Constraints{Flags: FlagIsHandler | FlagOnCancel | FlagWithdrawn | FlagOwesHandler}})
		b.PutCancellation(1, TaskStream("queue"), 3, 2, Failure{Cause: Cause{Kind: CauseCancelled}})
	},
	"flagged part": func(b *Batch) {
		part := &OperationPart{Number: 3}
		part.Flag()
		b.Change(Put(1, part))
	},
	"part with unreadable payloads": func(b *Batch) {
		part := &OperationPart{Number: 3}
		part.AddUnreadable(2)
		b.Change(Put(1, part))
	},
	"checkpoint": func(b *Batch) { b.SetCheckpoint(1, 2, &Value{1, []byte("text")}) },
	"keys of records": func(b *Batch) {
		for _, r := range []Row{&Wait{Seq: 2}, &Edge{Seq: 2, Parent: sampleParent}, &Watch{Seq: 2, Token: 3}, &OutcomeRow{Number: 3, Seq: 2}, &Operation{ID: "id"}, &OperationPart{Number: 3}} {
			b.Change(Delete(1, r))
		}
	},
}

// roundTrip returns the stored form of a row, and what that decodes to.
func roundTrip(row any) (stored []byte, back any, err error) {
	back = reflect.New(reflect.TypeOf(row).Elem()).Interface()
	if r, ok := row.(Record); ok {
		return Encode(r), back, Decode(Encode(r), back.(Record))
	}
	stored = row.(interface{ Append([]byte) []byte }).Append(nil)
	if r, ok := back.(interface{ decode([]byte) error }); ok {
		return stored, back, r.decode(stored)
	}
	return stored, back, back.(interface{ Decode([]byte) error }).Decode(stored)
}

// A round trip alone would pass if an encoder were changed together with its decoder.
func TestBaseline_everyVersionOfARowKeepsItsBytes(t *testing.T) {
	var lines []string
	for _, versions := range []map[string]any{versionsOfBase, versionsWithExtensions} {
		for name, row := range versions {
			stored, back, err := roundTrip(row)
			require.NoError(t, err, name)
			require.Equal(t, row, back, name)
			lines = append(lines, fmt.Sprintf("row %s: %x", name, stored))
		}
	}
	for name, write := range writes {
		var b Batch
		write(&b)
		lines = append(lines, fmt.Sprintf("write of %s: %x", name, b.Args))
	}
	var b Batch
	b.Begin(1, 2, 3, "partition")
	b.DeleteID(2, sampleID)
	b.Seal(&plainMeta)
	token := routing.Token{UID: 1, Seq: 2, Nonce: 3, ID: sampleID}
	lines = append(lines, fmt.Sprintf("batch: %x", b.Args), fmt.Sprintf("lease token: %x", token.Append(nil)))
	baseline.Check(t, "rows", lines)
}
