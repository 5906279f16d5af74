package delivery

// Ticket permits one delivery to one owner of a partition. It is random, and never 0.
type Ticket uint64

// Step is what a source has to do next.
type Step uint8

// The steps of a delivery.
const (
	AskForTicket Step = iota // ends with Granted; all others end with Done
	StoreTicket
	Send    // the ticket and the first messages
	Inquire // send only the ticket
	Settle  // delete the ticket and act on the answer, in one write
)

// Sender is the source's side of the deliveries to one destination.
type Sender struct {
	Step   Step
	Ticket Ticket
}

// Resume returns the sender of a new owner of the source. stored is the ticket in its rows, or 0.
func Resume(stored Ticket) Sender {
	if stored == 0 {
		return Sender{}
	}
	return Sender{Inquire, stored}
}

// Granted takes a new ticket.
func (s *Sender) Granted(t Ticket) { *s = Sender{StoreTicket, t} }

// Done moves on after a step that has succeeded.
func (s *Sender) Done() {
	switch s.Step {
	case StoreTicket:
		s.Step = Send
	case Send, Inquire:
		s.Step = Settle
	case Settle:
		*s = Sender{}
	}
}

// Failed moves on after a step whose outcome is unknown.
func (s *Sender) Failed() {
	// The source need not keep messages or answers in memory while the destination is down.
	if s.Step == Send || s.Step == Settle {
		s.Step = Inquire
	}
}

// Verdict is what a destination does with a request that has a ticket.
type Verdict uint8

// The verdicts.
const (
	Apply  Verdict = iota // apply its messages, call Finish when they are durable, and report the receipts
	Busy                  // refuse it, because more receipts may follow
	Report                // only report the receipts
)

// maxTickets bounds the tickets of a receiver. Each source has at most two in use.
const maxTickets = 1 << 14

// Receiver has the tickets of one owner of a destination. A value says whether the ticket's messages are being applied.
type Receiver map[Ticket]bool

// Issue makes a new ticket valid.
func (d Receiver) Issue(t Ticket) {
	// Tickets whose answer was lost are never presented. Forgetting any unused one only costs its source another try.
	for old, busy := range d {
		if len(d) < maxTickets {
			break
		}
		if !busy {
			delete(d, old)
		}
	}
	d[t] = false
}

// Present decides about a request.
func (d Receiver) Present(t Ticket) Verdict {
	switch busy, valid := d[t]; {
	case !valid:
		return Report
	case busy:
		return Busy
	}
	d[t] = true
	return Apply
}

// Finish ends what Apply has permitted.
func (d Receiver) Finish(t Ticket) { delete(d, t) }
