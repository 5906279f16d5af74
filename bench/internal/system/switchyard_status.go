package system

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

// adminPage reads a page from a node's admin address.
func (s *SwitchyardServer) adminPage(ctx context.Context, n *harness.Node, path string) ([]byte, error) {
	addr := n.Addr
	if n.Args[0] != "dev" {
		addr = setting(n, "ADMIN_LISTEN")
	}
	c, err := dialHTTP(ctx, addr, s.env.TLS, s.rootKey)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.do("GET", path, nil)
}

// metric reads a metric that has no labels.
func (s *SwitchyardServer) metric(ctx context.Context, n *harness.Node, name string) (value float64, err error) {
	page, err := s.adminPage(ctx, n, "/metrics")
	if err != nil {
		return 0, err
	}
	_, rest, _ := bytes.Cut(page, []byte("\n"+name+" "))
	if _, err := fmt.Fscan(bytes.NewReader(rest), &value); err != nil {
		return 0, fmt.Errorf("read the metric %s: %w", name, err)
	}
	return value, nil
}

// Term returns the highest Raft term of any node. Each election raises it, whether or not anyone wins.
func (s *SwitchyardServer) Term(ctx context.Context) (highest float64, err error) {
	for _, n := range s.cluster {
		term, err := s.metric(ctx, n, "switchyard_store_term")
		if err != nil {
			return 0, err
		}
		highest = max(highest, term)
	}
	return highest, nil
}

// BudgetMB returns the memory that a node's settings allow, as `switchyard doctor` counts it.
func (s *SwitchyardServer) BudgetMB(ctx context.Context) (float64, error) {
	page, err := s.adminPage(ctx, s.cluster[0], doctor.NodePath)
	if err != nil {
		return 0, err
	}
	var facts doctor.Node
	err = json.Unmarshal(page, &facts)
	return float64(facts.MemoryBudget) / 1e6, err
}

// PeakMB returns the most resident memory that any node has had since it started.
func (s *SwitchyardServer) PeakMB() float64 {
	var kb int
	for _, n := range s.nodes {
		kb = max(kb, procNumber(n.Pid(), "status", "VmHWM:"))
	}
	return float64(kb) * 1024 / 1e6
}
