package shard

import (
	"strings"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// TestMove_brokenRulesAreCaught breaks one rule of the protocol at a time. The explorer must find a
// story in which that hurts.
func TestMove_brokenRulesAreCaught(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	// ids makes kinds of events pass as if they belonged to the transfer that the row knows.
	ids := func(r *rules, kinds ...EventKind) {
		r.step = func(row Row, ev Event) (Row, Effect, error) {
			for _, k := range kinds {
				if ev.Kind == k {
					ev.Transfer = row.Transfer
				}
			}
			return row.Step(ev)
		}
	}
	withoutWrites := []exploration{{"without writes",
		bounds{sets: 2, sends: 1, chunks: 1, lateProposals: true, states: 1 << 20}, bounds{}}}
	lost := []exploration{{"rows lost on the way", bounds{sets: 2, sends: 2, writes: 1, chunks: 2, losses: 1, states: 1 << 20}, bounds{}}}
	for _, m := range []struct {
		name string
		want string        // in the story's end
		in   []exploration // nil for all
		mend func(*rules)
	}{
		{"SENT before the destination has confirmed", "", nil, func(r *rules) {
			r.confirm = func(row Row, b BucketID, tr uint64, _ Progress, _ Reply) (Event, error) {
				return Event{Kind: EventSent, Bucket: b, Transfer: tr}, nil
			}
		}},
		{"count and sum are not compared", "", nil, func(r *rules) {
			r.confirm = func(row Row, b BucketID, tr uint64, given Progress, got Reply) (Event, error) {
				got.Taken = given
				return row.Confirm(b, tr, given, got)
			}
		}},
		{"the source takes any transfer's answer as a confirmation", "", nil, func(r *rules) {
			r.confirm = func(row Row, b BucketID, _ uint64, given Progress, got Reply) (Event, error) {
				return row.Confirm(b, row.Transfer, given, got)
			}
		}},
		{"chunks of any transfer are taken, and nobody looks at the end", "", nil, func(r *rules) {
			ids(r, EventChunk)
			step := r.step
			r.step = func(row Row, ev Event) (Row, Effect, error) {
				if ev.Kind == EventActivate && row.Transfer == ev.Transfer {
					ev.Taken = row.Taken
				}
				return step(row, ev)
			}
		}},
		{"a commit of any transfer is taken", "", nil, func(r *rules) { ids(r, EventActivate) }},
		{"a drop of any transfer is taken", "", nil, func(r *rules) { ids(r, EventDrop) }},
		{"any transfer's SENT is logged", "", explorations[1:2], func(r *rules) { ids(r, EventSent) }},
		{"an older transfer may begin again at the destination", "", nil, func(r *rules) {
			r.step = func(row Row, ev Event) (Row, Effect, error) {
				if ev.Kind == EventReceive && !row.Owns() && row.State != Receiving {
					row.Transfer = 0
				}
				return row.Step(ev)
			}
		}},
		{"transfer ids are used twice", "", nil, func(r *rules) {
			r.step = func(row Row, ev Event) (Row, Effect, error) {
				next, effect, err := row.Step(ev)
				if ev.Kind == EventSend && err == nil && row.Transfer > 0 {
					next.Transfer = row.Transfer
				}
				return next, effect, err
			}
		}},
		{"an absent bucket's transfer id is forgotten", "", nil, func(r *rules) {
			r.step = func(row Row, ev Event) (Row, Effect, error) {
				next, effect, err := row.Step(ev)
				if next.State == Absent {
					next.Transfer = 0
				}
				return next, effect, err
			}
		}},
		{"ACTIVE twice: a transfer is called off after SENT", "two replica sets own", withoutWrites, func(r *rules) {
			r.lenient = true
			r.step = func(row Row, ev Event) (Row, Effect, error) {
				if ev.Kind == EventAbort && row.State == Sent && row.Transfer == ev.Transfer {
					return Row{State: Active, Transfer: row.Transfer}, EffectNone, nil
				}
				return row.Step(ev)
			}
		}},
		{"a live transfer counts as sent", "", nil, func(r *rules) {
			r.transferOutcome = func(row Row, tr uint64) TransferOutcome {
				if v := row.TransferOutcome(tr); v != TransferLive {
					return v
				}
				return TransferSent
			}
		}},
		{"a destination gives up by itself, and SENT comes after", "", nil, func(r *rules) {
			r.onOutcome = func(b BucketID, tr uint64, v TransferOutcome, taken Progress) (Event, bool) {
				if v == TransferLive {
					v = TransferOver
				}
				return OnOutcome(b, tr, v, taken)
			}
		}},
		{"a source says that a SENT transfer is over", "", nil, func(r *rules) {
			r.transferOutcome = func(row Row, tr uint64) TransferOutcome {
				if v := row.TransferOutcome(tr); v != TransferSent {
					return v
				}
				return TransferOver
			}
		}},
		{"a collected source says that the transfer is over", "", nil, func(r *rules) {
			r.transferOutcome = func(row Row, tr uint64) TransferOutcome {
				if row.State == Garbage || row.State == Absent {
					return TransferOver
				}
				return row.TransferOutcome(tr)
			}
		}},
		{"a repeated prepare wipes what was taken", "", nil, func(r *rules) {
			r.step = func(row Row, ev Event) (Row, Effect, error) {
				next, effect, err := row.Step(ev)
				if ev.Kind == EventReceive && err == nil && row.State == Receiving {
					effect |= EffectWipe
				}
				return next, effect, err
			}
		}},
		{"rows of an earlier transfer stay when the next one begins", "", nil, func(r *rules) {
			r.step = func(row Row, ev Event) (Row, Effect, error) {
				next, effect, err := row.Step(ev)
				if ev.Kind == EventReceive && err == nil && next.Transfer > row.Transfer {
					next.Taken = row.Taken
				}
				return next, effect, err
			}
		}},
		{"chunks are written in any order", "", nil, func(r *rules) {
			r.step = func(row Row, ev Event) (Row, Effect, error) {
				if ev.Kind == EventChunk && ev.Seq < row.Taken.Chunks && row.Transfer == ev.Transfer && row.State == Receiving {
					return row, EffectTake, nil // a repeated chunk is written again; the sum was compared before
				}
				return row.Step(ev)
			}
			r.confirm = func(row Row, b BucketID, tr uint64, given Progress, got Reply) (Event, error) {
				got.Taken.Sum, got.Taken.Rows = given.Sum, given.Rows
				return row.Confirm(b, tr, given, got)
			}
		}},
		{"a destination takes the bucket whatever it has", "was acknowledged", lost, func(r *rules) {
			r.step = func(row Row, ev Event) (Row, Effect, error) {
				if ev.Kind == EventActivate && row.Transfer == ev.Transfer {
					ev.Taken = row.Taken
				}
				return row.Step(ev)
			}
		}},
		{"a source confirms what it gave, and not what it has", "was acknowledged", lost, func(r *rules) {
			r.count = func(n *node) uint8 { return n.given }
		}},
		{"a destination forgets that it has refused", "", lost, func(r *rules) {
			r.step = func(row Row, ev Event) (Row, Effect, error) {
				next, effect, err := row.Step(ev)
				if ev.Kind == EventActivate && !next.Owns() && next != row {
					next.Transfer--
				}
				return next, effect, err
			}
		}},
		{"a refused bucket is not taken back", "a quiet time does not heal it", lost, func(r *rules) {
			r.onReply = func(row Row, b BucketID, tr uint64, got Reply) (Event, bool, error) {
				ev, do, err := row.OnReply(b, tr, got)
				return ev, do && ev.Kind != EventTakeBack, err
			}
		}},
		{"a source takes back what the destination has not refused", "", nil, func(r *rules) {
			r.onReply = func(row Row, b BucketID, tr uint64, got Reply) (Event, bool, error) {
				if row.State == Sent && row.Transfer == tr && got.ReceiverState == ReplyReceiving {
					got.ReceiverState = ReplyDropped
				}
				return row.OnReply(b, tr, got)
			}
		}},
		{"SENDING takes writes", "was acknowledged", nil, func(r *rules) {
			r.mayWrite = func(row Row) bool { return row.CheckWrite(1) == nil || row.State == Sending }
		}},
		{"SENT takes writes", "was acknowledged", nil, func(r *rules) {
			r.mayWrite = func(row Row) bool { return row.CheckWrite(1) == nil || row.State == Sent }
		}},
		{"a new master does not abort what it finds", "a quiet time does not heal it", nil, func(r *rules) {
			r.recoveryTask = func(row Row, live bool) RecoveryTask {
				if c := row.RecoveryTask(live); c != RecoverAbort {
					return c
				}
				return RecoverNone
			}
		}},
		{"commit is not repeated and not asked for", "a quiet time does not heal it", nil, func(r *rules) {
			r.recoveryTask = func(row Row, live bool) RecoveryTask {
				if c := row.RecoveryTask(live); c != RecoverCommit && c != RecoverAsk {
					return c
				}
				return RecoverNone
			}
		}},
		{"a destination never asks", "a quiet time does not heal it", nil, func(r *rules) {
			r.recoveryTask = func(row Row, live bool) RecoveryTask {
				if c := row.RecoveryTask(live); c != RecoverAsk {
					return c
				}
				return RecoverNone
			}
		}},
		{"nobody deletes", "a quiet time does not heal it", nil, func(r *rules) {
			r.recoveryTask = func(row Row, live bool) RecoveryTask {
				if c := row.RecoveryTask(live); c != RecoverDelete {
					return c
				}
				return RecoverNone
			}
		}},
		{"an abort forgets READONLY", "read-only was", explorations[2:3], func(r *rules) {
			r.step = func(row Row, ev Event) (Row, Effect, error) {
				if ev.Kind == EventAbort {
					row.ReadOnly = false
				}
				return row.Step(ev)
			}
		}},
		{"the destination is not told of READONLY", "read-only was", explorations[2:3], func(r *rules) {
			r.step = func(row Row, ev Event) (Row, Effect, error) {
				ev.ReadOnly = false
				return row.Step(ev)
			}
		}},
		{"a moving bucket can be made READONLY", "", explorations[2:3], func(r *rules) {
			r.step = func(row Row, ev Event) (Row, Effect, error) {
				if ev.Kind == EventReadOnly && row.State == Active {
					row.State = ReadOnly
					return row, EffectNone, nil
				}
				return row.Step(ev)
			}
		}},
	} {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			r := trueRules()
			m.mend(&r)
			states := 0
			if m.in == nil {
				m.in = explorations
			}
			for _, e := range m.in {
				x := newExplorer(r, e.quick)
				story := x.run()
				states += len(x.worlds)
				if story == "" {
					continue
				}
				end := story[strings.LastIndex(story, "⇒"):]
				if strings.HasPrefix(story, "more than") || !strings.Contains(end, m.want) {
					t.Errorf("caught for another reason than %q:\n%s", m.want, story)
				}
				t.Logf("caught after %d states (%s):\n%s", states, e.name, story)
				return
			}
			t.Errorf("not caught in %d states", states)
		})
	}
}
