package audit

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// A Harm is a way in which the shop can let a customer or its operator down.
type Harm string

// The harms, as the words for several of them.
const (
	EmailNotStarted    Harm = "accepted emails never started"
	EmailSentTwice     Harm = "emails sent twice"
	EventMissing       Harm = "accepted events never applied"
	EventOutOfOrder    Harm = "events applied out of order or twice"
	NotChargedOnce     Harm = "orders not charged exactly once"
	NotChargedFirst    Harm = "orders shipped or refunded before their charge"
	ShippedAndRefunded Harm = "orders both shipped and refunded"
	Unsettled          Harm = "orders neither shipped nor refunded"
	SettledTwice       Harm = "orders shipped twice or refunded twice"
	WronglyShipped     Harm = "orders shipped although declined or unpackable"
	OrderFailed        Harm = "orders that died or were refunded through no fault of the shop"
	WrongParcels       Harm = "orders with missing, doubled or foreign parcels"
	NotInvoicedOnce    Harm = "orders not invoiced exactly once by push"
	NoResult           Harm = "customers without a result"
	WrongResult        Harm = "customers with a wrong result"
	WrongDetail        Harm = "effects with another customer or other items"
	Unrequested        Harm = "effects that nobody asked for"
	NotAnnounced       Harm = "lasting faults not announced in time"
	NotResolved        Harm = "lasting faults whose end was not announced in time"
	ResolvedEarly      Harm = "faults that were called over while they lasted"
	FalseAlarm         Harm = "alerts without a fault"
)

// A Report is the outcome of an audit.
type Report struct {
	// Harms has the subjects that each harm has befallen. The audit is passed if it is empty.
	Harms map[Harm][]string
	// Emails, Events and Orders count the accepted requests.
	Emails, Events, Orders int
	// Repeats counts the calls beyond the first for an effect, which come from repeated runs.
	Repeats int
	// FailedOrders have died, or were refunded against their customer's wish.
	FailedOrders int
	// ExcusedEmails were never started, in a run that kills workers.
	ExcusedEmails int
	// FailedAdds and Unreached are the sums over all requests.
	FailedAdds, Unreached int
	// LongestStall is the longest time without any effect while the shop was open.
	LongestStall time.Duration
	// LongestWait is the longest time from an accepted request to its first effect.
	LongestWait time.Duration
	// SlowestAlert and SlowestResolution are the longest times until a channel told that a lasting fault had begun, and had ended.
	SlowestAlert, SlowestResolution time.Duration
}

func (r Report) String() string {
	text := fmt.Sprintf("emails %d, events %d, orders %d; repeated runs %d, failed adds %d, longest stall %.1f s, longest wait %.1f s",
		r.Emails, r.Events, r.Orders, r.Repeats, r.FailedAdds, r.LongestStall.Seconds(), r.LongestWait.Seconds())
	if r.Unreached > 0 {
		text += fmt.Sprintf("; requests while the shop was down %d", r.Unreached)
	}
	if r.FailedOrders > 0 {
		text += fmt.Sprintf("; failed orders %d", r.FailedOrders)
	}
	if r.ExcusedEmails > 0 {
		text += fmt.Sprintf("; emails not started while workers may be killed %d", r.ExcusedEmails)
	}
	if r.SlowestAlert > 0 {
		text += fmt.Sprintf("; faults announced within %.0f s, and their ends within %.0f s", r.SlowestAlert.Seconds(), r.SlowestResolution.Seconds())
	}
	return text
}

// Findings has a line for each harm, with some examples.
func (r Report) Findings() (lines []string) {
	for _, harm := range slices.Sorted(maps.Keys(r.Harms)) {
		subjects := r.Harms[harm]
		examples := strings.Join(subjects[:min(len(subjects), 3)], ", ")
		lines = append(lines, fmt.Sprintf("%s: %d, such as %s", harm, len(subjects), examples))
	}
	return lines
}
