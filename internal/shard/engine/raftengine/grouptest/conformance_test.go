package grouptest

import (
	"testing"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/enginetest"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
)

func TestGroup_isLinearizable(t *testing.T) {
	t.Parallel()
	var members []enginetest.Member
	for _, id := range []string{"a", "b", "c"} {
		m := idleMember(t, id)
		m.address = ports.Address(t)
		members = append(members, enginetest.Member{
			Member: engine.Member{ID: id, Address: m.address, Voter: true},
			Start: func(machine engine.Machine) engine.Engine {
				m.options = func(o raftengine.Options) raftengine.Options {
					o.Machine = machine
					return o
				}
				m.start()
				return m.engine
			},
			Kill: m.kill,
		})
	}
	enginetest.RunGroup(t, members)
}
