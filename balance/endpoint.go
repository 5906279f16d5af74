package balance

import (
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"slices"
	"strings"
)

// Status tells whether an endpoint or a balancer should receive requests.
// Higher is better.
type Status uint8

const (
	// Closed means that it will never receive requests again.
	Closed Status = iota
	// Busy means that it should currently be avoided, because it has been
	// ejected, is being probed, or is not connected.
	Busy
	// Open means that it is ready for requests.
	Open
)

func (s Status) String() string {
	switch s {
	case Open:
		return "open"
	case Busy:
		return "busy"
	}
	return "closed"
}

// Endpoint is the address of a server. Address and Replica identify it: an
// endpoint with the same identity in the next Update keeps its load and
// history.
type Endpoint struct {
	// Address is the address of the endpoint, such as "10.0.0.1:443". It must
	// not be empty.
	Address string
	// Replica distinguishes several connections to the same address. To use
	// several, list the address with replicas 0, 1, 2 and so on.
	Replica int
	// Weight is the share of requests relative to other endpoints. 0 means 1.
	// Negative, infinite and NaN values are errors. To send an endpoint no
	// requests, remove it from the set.
	Weight float64
	// Value can be used by the caller, for example for the connection. See
	// Node.Value. If the endpoint is already in the set, its value is not
	// replaced.
	Value any
}

// MaxReplicas is the largest number of replicas per address that the adapters
// accept.
const MaxReplicas = 64

type identity struct {
	address string
	replica int
}

func (e Endpoint) id() identity { return identity{e.Address, e.Replica} }

func (e Endpoint) String() string {
	if e.Replica == 0 {
		return e.Address
	}
	return fmt.Sprintf("%s (replica %d)", e.Address, e.Replica)
}

// These are the only errors that Pick returns. They can be compared with ==.
var (
	// ErrNoEndpoints means that the set is empty. The caller can decide whether
	// to wait for endpoints.
	ErrNoEndpoints = errors.New("balance: no endpoints: the set is empty")
	// ErrClosed means that the balancer has been closed.
	ErrClosed = errors.New("balance: the balancer is closed")
)

// checkEndpoints returns an error that names the first bad endpoint.
func checkEndpoints(endpoints []Endpoint) error {
	seen := make(map[identity]struct{}, len(endpoints))
	for i, e := range endpoints {
		switch {
		case e.Address == "":
			return fmt.Errorf("balance: endpoint %d has an empty address", i)
		case !(e.Weight >= 0) || math.IsInf(e.Weight, 0):
			return fmt.Errorf("balance: endpoint %s has weight %v; it must be a number above 0 (0 counts as 1)", e, e.Weight)
		}
		if _, ok := seen[e.id()]; ok {
			return fmt.Errorf("balance: endpoint %s is listed twice; use Deduplicate, or Replica for several connections to one address", e)
		}
		seen[e.id()] = struct{}{}
	}
	return nil
}

// Deduplicate returns the endpoints without those whose identity occurs earlier
// in the list.
func Deduplicate(endpoints []Endpoint) []Endpoint {
	seen := make(map[identity]struct{}, len(endpoints))
	out := make([]Endpoint, 0, len(endpoints))
	for _, e := range endpoints {
		if _, ok := seen[e.id()]; !ok {
			seen[e.id()] = struct{}{}
			out = append(out, e)
		}
	}
	return out
}

// Sort sorts the endpoints by a hash, so that the order is the same in every
// process but independent of the order of addresses. The deterministic aperture
// relies on this order, and sorts endpoints automatically.
func Sort(endpoints []Endpoint) {
	slices.SortFunc(endpoints, func(a, b Endpoint) int { return compareIdentity(a.id(), b.id()) })
}

// compareIdentity keeps the replicas of an address apart, so that a part of the ring has as many
// different servers as possible.
func compareIdentity(a, b identity) int {
	return cmp.Or(cmp.Compare(a.replica, b.replica), cmp.Compare(addressHash(a.address), addressHash(b.address)), strings.Compare(a.address, b.address))
}

// addressHash spreads similar addresses; FNV alone leaves neighbours close.
func addressHash(address string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(address))
	x := h.Sum64()
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}
