package audit

import (
	"encoding/json"
	"time"
)

// An Entry is a row of the ledger: something that has happened in the outside world.
type Entry struct {
	At      time.Time
	Effect  string
	Subject string
	Detail  json.RawMessage
	// Calls is how often it was asked for with its idempotency key.
	Calls int
}

// Told is what the customers have asked for, and the answers.
type Told struct {
	// Opened and Closed bound the time in which they made new requests, without a break.
	Opened, Closed time.Time
	Emails         []Email
	Events         []Event
	Orders         []Order
}

// A Request asks the shop to add a task. One that was not accepted may or may not take effect.
type Request struct {
	// Accepted is zero unless the shop has said so.
	Accepted time.Time
	// Failures is how often the shop has answered that it could not add the task.
	Failures int
	// Unreached is how often nginx has answered in its place.
	Unreached int
}

func (r Request) accepted() bool { return !r.Accepted.IsZero() }

// An Email has a recipient that no other has.
type Email struct {
	Request
	To string
}

// An Event is sent only after the one before it was accepted. Each account's are numbered from 1.
type Event struct {
	Request
	Account string
	Number  int
}

// An Order has a customer that no other has.
type Order struct {
	Request
	ID, Customer string
	Items        []string
	// Approved is the customer's decision.
	Approved bool
	Result   Result
}

// A Result is the shop's answer about an order. Its state is empty if there was no final one.
type Result struct {
	State           string
	Order, Customer string
	Labels          []string
}

// The final states of a result.
const (
	Shipped  = "shipped"
	Refunded = "refunded"
	// Failed says only that the order's task has died. The order must still be shipped or refunded.
	Failed = "failed"
)

// Unpackable is the item for which an approved order is refunded.
const Unpackable = "piano"
