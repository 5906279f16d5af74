package relay

import (
	"fmt"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
)

const (
	// renewInterval is how often the relays of a production server record that it is alive. Those of a development server do so in every check.
	renewInterval = 5 * time.Second
	// After so long a silence, another server may take over.
	productionTimeout, developmentTimeout = 30 * time.Second, 5 * time.Second
	// reconnectTime is how long the owner's relays get to come back after an outage of the database.
	reconnectTime = 15 * time.Second
)

// Target is where a relay sends rows.
type Target struct {
	// StoreID is empty for a server below feature level 5, which is known only by its address.
	StoreID     string `json:"store_id"`
	Namespace   string `json:"namespace"`
	Development bool   `json:"development"`
	Address     string `json:"address"`
	RelayHost   string `json:"relay_host"`
}

func (t Target) String() string {
	server := "the server"
	if t.Development {
		server = "the development server"
	}
	if t.StoreID != "" {
		server += " " + t.StoreID
	}
	return fmt.Sprintf("namespace %s of %s at %s", t.Namespace, server, t.Address)
}

// Owner is the target that an outbox feeds.
type Owner struct {
	Target
	// SilentSeconds is the time since a relay last recorded that it can reach the server.
	SilentSeconds float64 `json:"silent_seconds"`
	// copied says that the record was made in another database.
	copied bool
}

func (o *Owner) silence() time.Duration { return seconds(o.SilentSeconds) }

// is reports whether a target is the owner. o may be nil.
func (o *Owner) is(t Target) bool {
	switch {
	case o == nil || o.Namespace != t.Namespace || o.Development != t.Development:
		return false
	case o.StoreID == "":
		return o.Address == t.Address
	}
	return o.StoreID == t.StoreID
}

// A candidate is a relay that wants an outbox.
type candidate struct {
	Target
	// These are the fields of Relay.
	implicitNamespace, onlyIfAsked bool
	// connected is for how long it has been able to use the database.
	connected time.Duration
}

// mayClaim returns nil if the candidate may become or stay the owner, and otherwise why not. owner is nil if there is none.
func (c candidate) mayClaim(owner *Owner) error {
	refuse := func(why string) error {
		return reason.New(codes.FailedPrecondition, reasonOtherServer, nil,
			`the outbox feeds %v (relay on %s), %s; to feed %v instead, run "switchyard outbox take-over"`, owner.Target, owner.RelayHost, why, c.Target)
	}
	switch {
	case owner == nil && c.onlyIfAsked:
		return reason.New(codes.FailedPrecondition, reasonOtherServer, nil,
			`another relay was serving the outbox at the start; to feed %v instead, run "switchyard outbox take-over"`, c.Target)
	case owner == nil || owner.is(c.Target):
		return nil
	case owner.Development:
		// A server that keeps its data in memory is a new one after each start.
		restarted := owner.RelayHost == c.RelayHost && owner.Address == c.Address && owner.StoreID != c.StoreID
		if !restarted && owner.silence() < developmentTimeout {
			return refuse("which is alive")
		}
	case c.Development:
		return refuse("and a development server does not take over by itself")
	case c.implicitNamespace && c.Namespace != owner.Namespace:
		return refuse("and this relay was started without --namespace")
	case owner.silence() < productionTimeout:
		return refuse(fmt.Sprintf("which was alive within the last %v", productionTimeout))
	case c.connected < reconnectTime:
		return refuse(fmt.Sprintf("which gets %v to come back", reconnectTime))
	}
	return nil
}
