package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

func TestCanStop_onlyWhileTheOtherMembersServe(t *testing.T) {
	type nodes = []membership.Node
	for name, c := range map[string]struct {
		change func(*engine.Status, nodes)
		want   string
	}{
		"all serve":          {func(*engine.Status, nodes) {}, ""},
		"one is gone":        {func(_ *engine.Status, n nodes) { n[2].Name = "other" }, "c is down"},
		"one is leaving":     {func(_ *engine.Status, n nodes) { n[2].Stop = 1 }, "c is down"},
		"one lost its data":  {func(_ *engine.Status, n nodes) { n[2].Levels.Stored = 0 }, "c is down"},
		"one is catching up": {func(s *engine.Status, _ nodes) { s.Members[2].Voter = false }, "2 of 3"},
		"this has no vote":   {func(s *engine.Status, n nodes) { s.Members[0].Voter, n[2].Stop = false, 1 }, ""},
		"there is no master": {func(s *engine.Status, n nodes) { s.Master, n[2].Stop = "", 1 }, ""},
	} {
		s, view := engine.Status{Member: "a", Master: "b"}, nodes{}
		for _, id := range []string{"a", "b", "c"} {
			s.Members = append(s.Members, engine.Member{ID: id, Voter: true})
			view = append(view, membership.Node{Name: id, Levels: membership.Levels{Stored: feature.Newest}})
		}
		c.change(&s, view)
		if err := canStop(s, view, 3); c.want == "" {
			require.NoError(t, err, name)
		} else {
			require.ErrorContains(t, err, c.want, name)
		}
	}
}

func TestCanStop_onlyIfNoOtherMemberMeansTo(t *testing.T) {
	type intents = map[string]v1.StopIntent
	const asks, holds, lost = v1.StopIntent_STOP_INTENT_ASKING, v1.StopIntent_STOP_INTENT_RESERVED, v1.StopIntent_STOP_INTENT_NOT_SERVING
	for name, c := range map[string]struct {
		master  string
		intents intents
		want    string
	}{
		"all stay":               {"a", intents{"a": 0, "c": 0}, ""},
		"an earlier one asks":    {"a", intents{"a": asks, "c": asks}, "a has reserved"},
		"a later one asks":       {"a", intents{"a": 0, "c": asks}, errRivalGivesWay.Error()},
		"the holder hands over":  {"", intents{"a": lost, "c": holds}, "c has reserved"},
		"the master has crashed": {"", intents{"a": lost}, "c is down"},
		"one is starting":        {"a", intents{"a": 0, "c": lost}, "c has not found"},
		"the majority is gone":   {"", nil, ""},
		"none finds a master":    {"", intents{"a": lost, "c": lost}, ""},
	} {
		s := engine.Status{Member: "b", Master: c.master, Members: []engine.Member{{ID: "a", Voter: true}, {ID: "b", Voter: true}, {ID: "c", Voter: true}}}
		err := othersStay(s, c.intents)
		if c.want == "" {
			require.NoError(t, err, name)
		} else {
			require.ErrorContains(t, err, c.want, name)
		}
	}
}
