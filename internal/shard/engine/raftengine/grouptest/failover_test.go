package grouptest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
)

// longTimeouts makes a member wait for a silent master as long as a test waits for anything.
func longTimeouts(o raftengine.Options) raftengine.Options {
	o.HeartbeatTimeout = waitLimit
	o.ElectionTimeout = waitLimit
	return o
}

func TestElection_doesNotWaitForAMasterWhosePortRefuses(t *testing.T) {
	t.Parallel()
	g, _ := newFaultyGroup(t, 3, longTimeouts)
	g.add("a")
	g.wantEverywhere([]string{"a"})

	g.master().kill()
	g.add("b")
	g.wantEverywhere([]string{"a", "b"})
}

func TestElection_isCalledByAMasterWhoseDiskStalls(t *testing.T) {
	t.Parallel()
	g, disks := newFaultyGroup(t, 3, func(o raftengine.Options) raftengine.Options {
		o.StallTimeout = 2 * time.Second
		return longTimeouts(o)
	})
	g.add("a")
	g.wantEverywhere([]string{"a"})

	old := g.master()
	release := disks[old].hangs()
	defer release()
	answer := make(chan error, 1)
	go func() { answer <- old.propose("b") }()
	require.NotSame(t, old, g.master(old))
	release()
	<-answer
	g.wantEverywhere([]string{"a", "b"})
}
