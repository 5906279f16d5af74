package audit

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"
)

// Options describe the faults of a run, as far as they change what customers can expect.
type Options struct {
	// WorkersKilled excuses emails that never started: a worker may die between receiving a task and starting it.
	WorkersKilled bool
	// Broken has the times in which the shop's own code failed or crashed. Only an order that was open then has a reason to die, or
	// to be refunded against its customer's wish.
	Broken []Period
}

// A Period includes both its ends.
type Period struct{ From, To time.Time }

func (p Period) overlaps(other Period) bool {
	return !p.From.After(other.To) && !other.From.After(p.To)
}

// Check audits a ledger, whose entries are in the order in which they were written.
func Check(told Told, ledger []Entry, opts Options) Report {
	a := auditor{Options: opts, report: Report{Harms: map[Harm][]string{}}, unclaimed: map[topic][]Entry{}}
	for _, e := range ledger {
		t := topic{e.Effect, e.Subject}
		a.unclaimed[t] = append(a.unclaimed[t], e)
		a.report.Repeats += e.Calls - 1
	}
	for _, e := range told.Emails {
		a.checkEmail(e)
	}
	accounts := map[string][]Event{}
	for _, e := range told.Events {
		accounts[e.Account] = append(accounts[e.Account], e)
	}
	for _, account := range slices.Sorted(maps.Keys(accounts)) {
		a.checkAccount(account, accounts[account])
	}
	for _, o := range told.Orders {
		a.checkOrder(o)
	}
	for _, e := range ledger {
		a.harmIf(len(a.claim(e.Effect, e.Subject)) > 0, Unrequested, e.Effect+" "+e.Subject)
	}
	a.report.LongestStall = longestStall(told, ledger)
	return a.report
}

type topic struct{ effect, subject string }

type auditor struct {
	Options
	report Report
	// unclaimed has the entries that no request has accounted for yet.
	unclaimed map[topic][]Entry
}

func (a *auditor) claim(effect, subject string) []Entry {
	t := topic{effect, subject}
	entries := a.unclaimed[t]
	delete(a.unclaimed, t)
	return entries
}

func (a *auditor) harmIf(harmed bool, harm Harm, subject string) {
	if harmed {
		a.report.Harms[harm] = append(a.report.Harms[harm], subject)
	}
}

// count adds a request and its effects to the figures.
func (a *auditor) count(accepted *int, r Request, effects []Entry) {
	a.report.FailedAdds += r.Failures
	a.report.Unreached += r.Unreached
	if !r.accepted() {
		return
	}
	*accepted++
	if len(effects) > 0 {
		a.report.LongestWait = max(a.report.LongestWait, effects[0].At.Sub(r.Accepted))
	}
}

func (a *auditor) checkEmail(e Email) {
	sent := a.claim("email", e.To)
	a.count(&a.report.Emails, e.Request, sent)
	switch {
	case len(sent) > 0:
		a.report.Repeats += len(sent) - 1
		a.harmIf(len(sent) > 1, EmailSentTwice, e.To)
	case e.accepted() && a.WorkersKilled:
		a.report.ExcusedEmails++
	default:
		a.harmIf(e.accepted(), EmailNotStarted, e.To)
	}
}

func (a *auditor) checkAccount(account string, events []Event) {
	applied := map[int][]Entry{}
	highest := 0
	for _, e := range a.claim("event", account) {
		var number int
		err := json.Unmarshal(e.Detail, &number)
		name := fmt.Sprintf("%s #%s", account, e.Detail)
		a.harmIf(err != nil || number > len(events), Unrequested, name)
		a.harmIf(number <= highest, EventOutOfOrder, name)
		highest = max(highest, number)
		applied[number] = append(applied[number], e)
	}
	for _, e := range events {
		a.count(&a.report.Events, e.Request, applied[e.Number])
		a.harmIf(e.accepted() && len(applied[e.Number]) == 0, EventMissing, fmt.Sprintf("%s #%d", account, e.Number))
	}
}

func (a *auditor) checkOrder(o Order) {
	charges := a.claim("charge", o.ID)
	parcels := a.claim("pack", o.ID)
	shipments := a.claim("ship", o.ID)
	refunds := a.claim("refund", o.ID)
	invoices := a.claim("invoice", o.ID)
	a.count(&a.report.Orders, o.Request, charges)
	if !o.accepted() && len(slices.Concat(charges, parcels, shipments, refunds, invoices)) == 0 {
		return
	}

	shipped := len(shipments) > 0
	refunded := len(refunds) > 0
	a.harmIf(len(charges) != 1, NotChargedOnce, o.ID)
	a.harmIf(len(invoices) != 1, NotInvoicedOnce, o.ID)
	a.harmIf(shipped && refunded, ShippedAndRefunded, o.ID)
	a.harmIf(!shipped && !refunded, Unsettled, o.ID)
	a.harmIf(len(shipments) > 1 || len(refunds) > 1, SettledTwice, o.ID)
	for _, e := range slices.Concat(shipments, refunds) {
		a.harmIf(len(charges) > 0 && e.At.Before(charges[0].At), NotChargedFirst, o.ID)
	}
	shippable := o.Approved && !slices.Contains(o.Items, Unpackable)
	a.harmIf(shipped && !shippable, WronglyShipped, o.ID)
	if o.Result.State == Failed || (refunded && shippable) {
		a.report.FailedOrders++
		open := Period{From: o.Accepted, To: o.Accepted}
		for _, e := range slices.Concat(charges, shipments, refunds) {
			if e.At.After(open.To) {
				open.To = e.At
			}
		}
		a.harmIf(!slices.ContainsFunc(a.Broken, open.overlaps), OrderFailed, o.ID)
	}

	labels := o.labels()
	for _, e := range slices.Concat(charges, refunds, invoices) {
		a.harmIf(!hasDetail(e, o.Customer), WrongDetail, e.Effect+" "+o.ID)
	}
	for _, e := range shipments {
		a.harmIf(!hasDetail(e, labels), WrongDetail, "ship "+o.ID)
	}
	a.checkParcels(o, parcels, shipped)
	a.checkResult(o, shipped, refunded)
}

// checkParcels allows one parcel for each item, and requires it if the order was shipped.
func (a *auditor) checkParcels(o Order, parcels []Entry, shipped bool) {
	unpacked := o.labels()
	surplus := false
	for _, e := range parcels {
		i := slices.IndexFunc(unpacked, func(label string) bool { return hasDetail(e, label) })
		if i < 0 {
			surplus = true
			continue
		}
		unpacked = slices.Delete(unpacked, i, i+1)
	}
	a.harmIf(surplus || (shipped && len(unpacked) > 0), WrongParcels, o.ID)
}

func (a *auditor) checkResult(o Order, shipped, refunded bool) {
	own := o.Result.Order == o.ID && o.Result.Customer == o.Customer
	right := false
	switch o.Result.State {
	case "":
		a.harmIf(o.accepted(), NoResult, o.ID)
		return
	case Shipped:
		right = own && shipped && slices.Equal(o.Result.Labels, o.labels())
	case Refunded:
		right = own && refunded
	case Failed:
		return // checkOrder has judged that.
	}
	a.harmIf(!right, WrongResult, o.ID)
}

func (o Order) labels() (labels []string) {
	for _, item := range o.Items {
		labels = append(labels, item+" for "+o.Customer)
	}
	return labels
}

func hasDetail[T any](e Entry, want T) bool {
	var detail T
	return json.Unmarshal(e.Detail, &detail) == nil && reflect.DeepEqual(detail, want)
}

func longestStall(told Told, ledger []Entry) (longest time.Duration) {
	last := told.Opened
	for _, e := range ledger {
		if e.At.After(last) && last.Before(told.Closed) {
			longest = max(longest, e.At.Sub(last))
			last = e.At
		}
	}
	return max(longest, told.Closed.Sub(last))
}
