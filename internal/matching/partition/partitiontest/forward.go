package partitiontest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// awayPoll is the stay of a poll at another partition.
type awayPoll struct {
	to        *Runner
	life      int             // of that partition
	there     *partition.Poll // nil until it has arrived
	cancelled bool            // before it arrived
}

// forward makes a call to another partition. Its answer comes as an event.
func (r *Runner) forward(request partition.Forward) {
	switch f := request.(type) {
	case partition.ForwardPoll:
		r.pollAt(r.parent(), request, f.P, nil)
	case partition.PollChild:
		r.pollAt(r.Queue.At(f.Offer.Source), request, f.P, f.Offer)
	case partition.CancelForwarded:
		// The poll may be back, and forwarded anew, before the cancellation arrives.
		a := r.away[f.P]
		done := r.ifAlive(func() { r.Do(partition.ForwardCancelled{}) })
		r.send(request, func(error) { // a lost one breaks the call off, which comes to the same
			a.cancel()
			done()
		})
	case partition.FireSchedules:
		r.fireSchedules(f)
	case partition.OfferTasks:
		r.offerTasks(f)
	case partition.ShareSlots: // The ledger is not part of a partition, so a test has to collect and grant.
		done := r.ifAlive(func() { r.Do(f) })
		r.send(request, func(error) { done() })
	case partition.AskAllowance:
		t := &partition.TakeAllowance{From: r.ID.Number, Ask: f.Ask}
		r.ask(r.Queue.At(0), request, t, func(err error) partition.Event { return partition.AllowanceAnswered{Answer: t.Answer, Err: err} })
	case partition.BorrowTokens:
		t := &partition.LendTokens{From: r.ID.Number, Ask: f.Ask}
		r.ask(r.Queue.At(0), request, t, func(err error) partition.Event { return partition.TokensLent{Loans: t.Loans, Err: err} })
	case partition.RecallAllowance:
		t := &partition.ReturnAllowance{All: f.All}
		r.ask(r.Queue.At(f.From), request, t, func(err error) partition.Event {
			return partition.AllowanceReturned{From: f.From, Report: t.Report, Err: err}
		})
	default:
		panic(fmt.Sprintf("partitiontest: unknown request %T", request))
	}
}

// ask sends a request to another partition. The event that result makes ends it.
func (r *Runner) ask(to *Runner, what any, req partition.AnyRequest, result func(err error) partition.Event) {
	life := r.life
	back := func(err error) {
		if r.life == life {
			r.Do(result(err))
		}
	}
	r.send(what, func(lost error) {
		if lost != nil {
			back(lost)
			return
		}
		to.Call(req, func() {
			r.send(req, func(lost error) { back(cmp.Or(lost, req.Base().Err)) })
		})
	})
}

func (r *Runner) parent() *Runner {
	n, _ := routing.Parent(r.ID.Number)
	return r.Queue.At(n)
}

func (q *Queue) sameProcess() bool { return q.SameProcess != nil && q.SameProcess() }

// send begins a message, in either direction.
func (r *Runner) send(what any, arrives func(lost error)) {
	r.begin(&Work{Kind: Message, What: what}, arrives)
}

// ifAlive returns fn, for what is only of interest to the partition as long as it is not loaded again.
func (r *Runner) ifAlive(fn func()) func() {
	life := r.life
	return func() {
		if r.life == life {
			fn()
		}
	}
}

// pollAt polls another partition in p's place.
func (r *Runner) pollAt(to *Runner, request any, p *partition.Poll, offer *partition.Offer) {
	a := &awayPoll{to: to}
	r.away[p] = a
	returned := partition.PollReturned{P: p, Offer: offer}
	var tasks []Task
	back := r.ifAlive(func() {
		delete(r.away, p)
		callOf(p).tasks = tasks
		returned.Local, returned.Tasks = r.Queue.sameProcess(), len(tasks)
		r.Do(returned)
	})
	r.send(request, func(lost error) {
		if returned.Err = lost; lost != nil {
			back()
			return
		}
		there := &partition.Poll{Max: p.Max, LeaseTime: p.LeaseTime, Identity: p.Identity, Waited: p.Waited, NoWait: offer != nil || a.cancelled}
		there.Kinds, there.OnlyKinds = p.Kinds, p.OnlyKinds
		there.Origin, there.Source, there.Until = partition.FromChild, r.ID.Number, p.Until
		if offer != nil {
			there.Origin = partition.FromParent
		}
		a.there, a.life = there, to.life
		to.CallPoll(there, func(given []Task) {
			tasks, returned.Tasks, returned.Stale, returned.Err = given, len(given), there.Stale, there.Err
			r.send(returned, func(lost error) {
				if lost != nil { // with the tasks, whose leases run out
					tasks, returned.Stale, returned.Err = nil, false, lost
				}
				back()
			})
		})
	})
}

// cancel ends a poll at another partition, wherever it is.
func (a *awayPoll) cancel() {
	switch {
	case a == nil:
	case a.there == nil:
		a.cancelled = true
	case a.to.life == a.life && !Answered(a.there):
		a.to.Do(partition.CancelPoll{Poll: a.there})
	}
}

// offerTasks makes an offer to the parent.
func (r *Runner) offerTasks(f partition.OfferTasks) {
	to := r.parent()
	returned := partition.OfferReturned{Renewal: f.Renewal}
	back := r.ifAlive(func() {
		returned.Local = r.Queue.sameProcess()
		r.Do(returned)
	})
	life := r.life
	r.send(f, func(lost error) {
		if lost == nil && r.Failed && r.life == life {
			lost = errBrokenOff
		}
		if returned.Err = lost; lost != nil {
			back()
			return
		}
		o := &partition.Offer{Source: r.ID.Number, Oldest: f.Oldest, Priority: f.Priority, NothingFor: f.NothingFor}
		r.offers = append(slices.DeleteFunc(r.offers, func(o *partition.Offer) bool { return Answered(o) }), o)
		to.Call(o, func() {
			returned.Taken, returned.Err = o.Taken, o.Err
			r.send(returned, func(lost error) {
				if lost != nil {
					returned.Err = lost
				}
				back()
			})
		})
		to.after(r.Queue.Forwarding.WithDefaults().OfferHold, o, partition.WithdrawOffer{Offer: o})
	})
}

// errBrokenOff ends an offer whose partition failed while it was on its way.
var errBrokenOff = errors.New("the call is broken off")

// breakOff ends all calls to other partitions, as a node does for a partition that has failed.
func (r *Runner) breakOff() {
	polls := slices.SortedFunc(maps.Keys(r.away), func(a, b *partition.Poll) int { return cmp.Compare(callOf(a).number, callOf(b).number) })
	for _, p := range polls {
		r.away[p].cancel()
	}
	// An offer and its renewal can both be there.
	for _, o := range r.offers {
		if !Answered(o) {
			r.parent().Do(partition.WithdrawOffer{Offer: o})
		}
	}
}
