package arbiter

import (
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
)

// clockError is by how much the wall clock of the next owner may be ahead.
const clockError = int64(250 * time.Millisecond)

// Stored returns the state that the next owner needs, without the limit itself. wall is the wall clock, in unix nanoseconds.
func (a *Arbiter) Stored(now, wall int64) *v1.StoredLimit {
	s := &v1.StoredLimit{At: wall, HeldFor: max(a.heldUntil-now, 0)}
	for _, m := range a.meters {
		stored := &v1.StoredLimit_Meter{Name: m.rate.GetName(), Per: int64(m.per()), Free: m.bucket.Free}
		for _, u := range withUse(slices.Clone(m.window), m.endOf(now+lapseTime), m.held) {
			if u.until > now {
				stored.Amounts = append(stored.Amounts, u.amount)
				stored.Lasts = append(stored.Lasts, time.Duration(u.until-now).Milliseconds()+1)
			}
		}
		s.Meters = append(s.Meters, stored)
	}
	for _, acc := range a.sorted() {
		if acc.running > 0 && a.terms.GetHasConcurrency() {
			asker := &v1.LimitAsker{Queue: acc.Queue, Partition: acc.Partition, StickyWorker: acc.Sticky}
			s.Accounts = append(s.Accounts, &v1.StoredLimit_Account{Asker: asker, Running: int32(acc.running)})
		}
	}
	return s
}

// Load continues from a row.
func Load(now, wall int64, s *v1.StoredLimit) *Arbiter {
	a := New(now, s.GetLimit().GetConfig(), VersionOf(s.GetLimit()))
	then := now - max(wall-s.GetAt()-clockError, 0)
	if s.GetHeldFor() > 0 {
		a.heldUntil = then + s.GetHeldFor()
	}
	for _, stored := range s.GetMeters() {
		at := slices.IndexFunc(a.meters, func(m *meter) bool { return m.rate.GetName() == stored.GetName() && int64(m.per()) == stored.GetPer() })
		if at < 0 || len(stored.GetAmounts()) != len(stored.GetLasts()) {
			continue
		}
		m := a.meters[at]
		m.bucket = allowance.State{Free: stored.GetFree(), At: then}
		for i, amount := range stored.GetAmounts() {
			m.window = withUse(m.window, then+stored.GetLasts()[i]*int64(time.Millisecond), amount)
		}
	}
	for _, stored := range s.GetAccounts() {
		asker := askerOf(stored.GetAsker())
		a.accounts[asker] = &account{Asker: asker, heard: now, running: int(stored.GetRunning())}
	}
	a.Advance(now)
	return a
}

// VersionOf returns the version of a limit's terms.
func VersionOf(l *v1.Limit) int64 { return l.GetUpdatedAt().AsTime().UnixNano() | 1 }
