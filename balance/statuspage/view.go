package statuspage

import (
	"fmt"

	"github.com/switchyard-dev/switchyard/balance"
)

type view struct {
	Balancers []balancer `json:"balancers"`
}

type balancer struct {
	Name        string     `json:"name"`
	Policy      string     `json:"policy"`
	LoadMetric  string     `json:"load_metric"`
	Status      string     `json:"status"`
	Size        int        `json:"size"`
	Open        int        `json:"open"`
	Busy        int        `json:"busy"`
	Closed      int        `json:"closed"`
	Outstanding int        `json:"outstanding"`
	PanicMode   int        `json:"panic_mode"`
	Panics      uint64     `json:"panics"`
	Aperture    *aperture  `json:"aperture,omitempty"`
	Endpoints   []endpoint `json:"endpoints"`
}

type aperture struct {
	Deterministic bool   `json:"deterministic"`
	Logical       int    `json:"logical"`
	Physical      int    `json:"physical"`
	PeerID        int    `json:"peer_id"`
	Peers         int    `json:"peers"`
	VectorHash    string `json:"vector_hash"` // A number would lose bits in JavaScript.
}

type endpoint struct {
	Address        string            `json:"address"`
	Replica        int               `json:"replica"`
	Weight         float64           `json:"weight"`
	Status         string            `json:"status"`
	Ejected        bool              `json:"ejected"`
	Silent         bool              `json:"silent"`
	OnProbation    bool              `json:"on_probation"`
	InAperture     bool              `json:"in_aperture"`
	FailedConnects int               `json:"failed_connects"`
	Outstanding    int               `json:"outstanding"`
	LatencyMS      float64           `json:"latency_ms"`
	Results        map[string]uint64 `json:"results"`
}

func describe(registries []*balance.Registry, name string) view {
	v := view{Balancers: []balancer{}}
	for _, r := range registries {
		if r == nil {
			continue
		}
		for _, b := range r.Balancers() {
			if name == "" || name == b.Name() {
				v.Balancers = append(v.Balancers, describeBalancer(b))
			}
		}
	}
	return v
}

func describeBalancer(b *balance.Balancer) balancer {
	s := b.Stats()
	v := balancer{
		Name: s.Name, Policy: s.Policy, LoadMetric: s.Load.String(), Status: s.Status.String(),
		Size: s.Size, Open: s.Open, Busy: s.Busy, Closed: s.Closed, Outstanding: s.Outstanding,
		PanicMode: int(s.Panic), Panics: s.Panicked, Endpoints: []endpoint{},
	}
	if s.PhysicalAperture > 0 {
		v.Aperture = &aperture{
			Deterministic: s.Deterministic, Logical: s.LogicalAperture, Physical: s.PhysicalAperture,
			PeerID: s.Peer.ID, Peers: s.Peer.Total, VectorHash: fmt.Sprintf("%016x", s.VectorHash),
		}
	}
	for _, n := range b.NodeStats() {
		results := map[string]uint64{}
		for o, count := range n.Results {
			results[balance.Outcome(o).String()] = count
		}
		v.Endpoints = append(v.Endpoints, endpoint{
			Address: n.Address, Replica: n.Replica, Weight: n.Weight, Status: n.Status.String(),
			Ejected: n.Ejected, Silent: n.Silent, OnProbation: n.OnProbation, InAperture: n.InAperture,
			FailedConnects: n.FailedConnects, Outstanding: n.Outstanding, LatencyMS: n.Latency.Seconds() * 1000, Results: results,
		})
	}
	return v
}
