package node

import (
	"fmt"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

// CanStop returns an error if stopping this node would leave its replica set short of two members.
func (n *Member) CanStop() error {
	if n.Storage == nil {
		return nil
	}
	return canStop(n.Storage.Status(), n.Members.View().Nodes(), n.config.Shape.Members)
}

// canStop judges by a member's status and the nodes in view. planned is the number of members in the configuration, or 0.
func canStop(s engine.Status, nodes []membership.Node, planned int) error {
	voters := slices.DeleteFunc(slices.Clone(s.Members), func(m engine.Member) bool { return !m.Voter })
	// Staying helps nobody if the member has no vote, or is not part of a majority, or none is needed.
	if s.Master == "" || !s.Votes() || !slices.ContainsFunc(voters, func(m engine.Member) bool { return m.ID == s.Member }) {
		return nil
	}
	for _, m := range voters {
		serves := func(n membership.Node) bool { return n.Name == m.ID && n.Stop == 0 && n.Levels.Stored != 0 }
		if m.ID != s.Member && !slices.ContainsFunc(nodes, serves) {
			return fmt.Errorf("member %s is down or has no data", m.ID)
		}
	}
	if len(voters) < min(planned, len(s.Members)) {
		return fmt.Errorf("only %d of %d members have caught up", len(voters), len(s.Members))
	}
	return nil
}
