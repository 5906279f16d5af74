package relay

import (
	"fmt"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

const (
	// renewInterval is how often the relays of a production server record that it is alive. Those of a development server do so in every check.
	renewInterval = 5 * time.Second
	// After so long a silence, another server may take over.
	productionTimeout, developmentTimeout = 30 * time.Second, 5 * time.Second
	// outageTimeout replaces productionTimeout for a server that has run beside the owner, while the owner's relays wait for it. Such a
	// server is more likely a mistake than a replacement.
	outageTimeout = 15 * time.Minute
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
	implicitNamespace bool
	// sawOthers says that an outbox without an owner seems to feed a production server.
	sawOthers bool
	// othersWait says that some relay is running, but cannot use its server.
	othersWait bool
	// connected is for how long it has been able to use the database, and uptime for how long its server has run.
	connected, uptime time.Duration
}

// mayClaim returns nil if the candidate may become or stay the owner, and otherwise why not. owner is nil if there is none.
func (c candidate) mayClaim(owner *Owner) error {
	command := fmt.Sprintf(`"switchyard outbox take-over --address %s -n %s"`, text.ShellWord(c.Address), text.ShellWord(c.Namespace))
	refuse := func(why string) error {
		return reason.New(codes.FailedPrecondition, reasonOtherServer, nil,
			"the outbox feeds %v (relay on %s), %s; to feed %v now, run %s with that server's credentials", owner.Target, owner.RelayHost, why, c.Target, command)
	}
	switch {
	case owner == nil && c.sawOthers:
		return reason.New(codes.FailedPrecondition, reasonOtherServer, nil,
			"the outbox has had another relay, which may feed a production server; if this database is yours alone, %v, and then %s", ErrNoOutbox, command)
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
	case c.StoreID == "" && owner.StoreID != "":
		// It cannot have the owner's data, and may be a development server that does not say so.
		return refuse("and a server below feature level 5 does not take over by itself")
	case c.implicitNamespace && c.Namespace != owner.Namespace:
		return refuse("and this relay was started without --namespace")
	case owner.silence() < productionTimeout:
		return refuse(fmt.Sprintf("which is alive; this relay may take over once that is silent for %v, so stop whichever is wrong", productionTimeout))
	case c.othersWait && owner.silence() < min(c.uptime, outageTimeout):
		return refuse(fmt.Sprintf("whose relays are waiting for it; this relay takes over when they stop, or after %v", outageTimeout))
	case c.connected < reconnectTime:
		return refuse(fmt.Sprintf("which gets %v to come back", reconnectTime))
	}
	return nil
}
