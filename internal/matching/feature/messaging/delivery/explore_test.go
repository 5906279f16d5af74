package delivery

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// world is a source with one message, two destinations and a network that repeats every request at any later time.
// Sets of tickets are bit masks.
type world struct {
	pending bool   // the source has the message
	stream  uint8  // for this destination
	stored  Ticket // in the stream's row
	sender  Sender
	arrived bool // according to the answer that the sender is about to settle
	issued  Ticket
	effects uint8
	to      [2]struct {
		valid, busy       uint8 // the receiver
		applying          uint8 // busy with the message, which is neither stored nor refused yet
		receipts          uint8
		sent, onlyTickets uint8 // requests in the network
	}
}

// atReceiver runs fn on the receiver of a destination.
func (w *world) atReceiver(n uint8, fn func(Receiver)) {
	to, d := &w.to[n], Receiver{}
	for t := range w.issued + 1 {
		if to.valid>>t&1 != 0 {
			d[t] = to.busy>>t&1 != 0
		}
	}
	fn(d)
	to.valid, to.busy = 0, 0
	for t, busy := range d {
		if to.valid |= 1 << t; busy {
			to.busy |= 1 << t
		}
	}
}

// explorer finds every world that can be reached with so many tickets. A flaw leaves out one rule of the protocol.
type explorer struct {
	tickets Ticket
	flaw    string
	seen    map[world]bool
	todo    []world
}

func (x *explorer) try(w world, change func(*world)) {
	if change(&w); !x.seen[w] {
		x.seen[w], x.todo = true, append(x.todo, w)
	}
}

func (x *explorer) source(w world) {
	x.try(w, func(w *world) { w.sender.Failed(); w.arrived = false })
	x.try(w, func(w *world) { w.sender, w.arrived = Resume(w.stored), false })
	t := w.sender.Ticket
	switch w.sender.Step {
	case AskForTicket:
		x.try(w, func(w *world) { w.stream ^= 1 }) // The placement has changed.
		if w.issued < x.tickets {
			x.try(w, func(w *world) {
				w.issued++
				w.atReceiver(w.stream, func(d Receiver) { d.Issue(w.issued) })
				w.sender.Granted(w.issued)
			})
		}
	case StoreTicket:
		x.try(w, func(w *world) {
			if w.sender.Done(); x.flaw != "the ticket is not stored" {
				w.stored = t
			}
		})
	case Send:
		x.try(w, func(w *world) { w.to[w.stream].sent |= 1 << t })
	case Inquire:
		x.try(w, func(w *world) { w.to[w.stream].onlyTickets |= 1 << t })
	case Settle:
		x.try(w, func(w *world) { w.pending, w.stored, w.arrived = !w.arrived, 0, false; w.sender.Done() })
	}
}

func (x *explorer) destination(w world, n uint8, t Ticket) {
	bit, to := uint8(1)<<t, w.to[n]
	present := func(w *world, message uint8) (v Verdict) {
		if w.atReceiver(n, func(d Receiver) { v = d.Present(t) }); v == Apply {
			w.to[n].applying |= message
		}
		return v
	}
	if to.sent&bit != 0 {
		x.try(w, func(w *world) { present(w, bit) })
	}
	if to.onlyTickets&bit != 0 {
		x.try(w, func(w *world) { present(w, 0) })
	}
	// An answer arrives. To the source, that of the first request looks like that of a repetition.
	if s := w.sender; w.stream == n && s.Ticket == t && (s.Step == Send || s.Step == Inquire) {
		x.try(w, func(w *world) {
			if x.flaw == "an inquiry leaves the ticket valid" || present(w, 0) == Report {
				w.arrived = to.receipts&bit != 0
				w.sender.Done()
			}
		})
	}
	if to.applying&bit != 0 {
		x.try(w, func(w *world) { w.effects++; w.to[n].receipts |= bit; w.to[n].applying &^= bit })
	}
	if to.busy&bit != 0 { // If the message has not been applied, it is refused.
		x.try(w, func(w *world) { w.to[n].applying &^= bit; w.atReceiver(n, func(d Receiver) { d.Finish(t) }) })
	}
	// This is a sweep or, together with a new owner, the removal of the partition.
	if w.stored != t || x.flaw == "receipts expire" {
		x.try(w, func(w *world) { w.to[n].receipts &^= bit })
	}
	x.try(w, func(w *world) { w.to[n].valid, w.to[n].busy, w.to[n].applying = 0, 0, 0 }) // a new owner
}

// run returns a world that breaks a promise, if there is one, and in how many the message was delivered.
func (x *explorer) run() (bad *world, delivered int) {
	x.seen, x.todo = map[world]bool{}, []world{{pending: true}}
	for ; len(x.todo) > 0; x.todo = x.todo[1:] {
		w := x.todo[0]
		// A ticket that outlived the message would keep its receipts forever.
		if w.effects > 1 || !w.pending && (w.effects == 0 || w.stored != 0) {
			return &w, delivered
		}
		if w.pending {
			x.source(w)
		} else {
			delivered++
		}
		for t := range w.issued {
			x.destination(w, 0, t+1)
			x.destination(w, 1, t+1)
		}
	}
	return nil, delivered
}

func TestDelivery_takesEffectExactlyOnceInEveryOrderOfEvents(t *testing.T) {
	x := explorer{tickets: 3}
	if tier.Long() {
		x.tickets = 5
	}
	bad, delivered := x.run()
	t.Logf("%d states", len(x.seen))
	require.Nil(t, bad)
	require.Positive(t, delivered)
}

func TestDelivery_needsEachOfItsRules(t *testing.T) {
	for _, flaw := range []string{"the ticket is not stored", "an inquiry leaves the ticket valid", "receipts expire"} {
		bad, _ := (&explorer{tickets: 2, flaw: flaw}).run()
		require.NotNil(t, bad, flaw)
	}
}

func TestReceiver_forgetsOnlyUnusedTicketsWhenItIsFull(t *testing.T) {
	d := Receiver{}
	for ticket := range Ticket(2 * maxTickets) {
		if d.Issue(ticket); ticket < 100 {
			d.Present(ticket)
		}
	}
	require.Len(t, d, maxTickets)
	for ticket := range Ticket(100) {
		require.Equal(t, Busy, d.Present(ticket))
	}
}
