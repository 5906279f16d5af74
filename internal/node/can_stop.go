package node

import (
	"errors"
	"fmt"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

func hasVote(s engine.Status, id string) bool {
	return s.Votes() && slices.ContainsFunc(s.Members, func(m engine.Member) bool { return m.ID == id && m.Voter })
}

// canStop judges by a member's status and the nodes in view. planned is the number of members in the configuration, or 0.
func canStop(s engine.Status, nodes []membership.Node, planned int) error {
	voters := slices.DeleteFunc(slices.Clone(s.Members), func(m engine.Member) bool { return !m.Voter })
	// Staying helps nobody if the member has no vote, or is not part of a majority, or none is needed.
	if s.Master == "" || !hasVote(s, s.Member) {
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

// errRivalGivesWay is worth asking again: of the members that ask at once, the one with the first name goes on.
var errRivalGivesWay = errors.New("another member is asking to stop")

// othersStay judges by the intents of the other voters that have answered.
func othersStay(s engine.Status, intents map[string]v1.StopIntent) (err error) {
	others := slices.DeleteFunc(slices.Clone(s.Members), func(m engine.Member) bool { return !m.Voter || m.ID == s.Member })
	// A majority without a master is about to elect one.
	if !hasVote(s, s.Member) || (s.Master == "" && 2*(len(intents)+1) <= len(others)+1) {
		return nil
	}
	for _, m := range others {
		switch intent, answered := intents[m.ID]; {
		case !answered:
			return fmt.Errorf("member %s is down or does not answer", m.ID)
		case intent == v1.StopIntent_STOP_INTENT_UNSPECIFIED:
		case intent == v1.StopIntent_STOP_INTENT_NOT_SERVING:
			if s.Master != "" {
				return fmt.Errorf("member %s has not found the master", m.ID)
			}
		case intent == v1.StopIntent_STOP_INTENT_ASKING && m.ID > s.Member:
			err = errRivalGivesWay
		default:
			return fmt.Errorf("member %s has reserved the next stop", m.ID)
		}
	}
	return err
}
