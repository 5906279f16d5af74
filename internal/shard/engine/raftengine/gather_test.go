package raftengine

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestQueue_aRoundWaitsForTheCallersOfTheLastOne(t *testing.T) {
	for name, test := range map[string]struct{ first, size, meanwhile, back, sent int }{
		"a lone caller":          {first: 1, back: 1, sent: 1},
		"two callers":            {first: 1, meanwhile: 1, sent: 1},
		"some are not back":      {first: 2, meanwhile: 2, back: 1, sent: 0},
		"all are back":           {first: 2, meanwhile: 2, back: 2, sent: 4},
		"enough are waiting":     {first: 2, meanwhile: roundCommands, sent: roundCommands},
		"the commands are large": {first: 2, size: roundBytes, meanwhile: 2, sent: 2},
	} {
		bubble.Test(t, func(t *testing.T) {
			sent := make(chan *raft.Log, window)
			q := newQueue(window, 1<<30, func(p *proposal) raft.ApplyFuture {
				sent <- &raft.Log{Extensions: p.head, Data: p.args}
				return nil
			})
			clock := &stamp{now: time.Now}
			q.open(clock, 0)
			propose := func(n int) {
				for range n {
					require.NoError(t, q.add(&engine.Command{Function: "f", Args: make([]byte, test.size)}, clock, false, func([]byte, error) {}))
				}
			}
			propose(test.first)
			var round []*raft.Log
			for len(sent) > 0 {
				round = append(round, <-sent)
			}
			q.beginRound(round)
			propose(test.meanwhile)
			for _, p := range q.match(round, nil) {
				q.finish([]result{{p: p}})
			}
			propose(test.back)
			require.Len(t, sent, test.sent, name)
			time.Sleep(2 * gatherTime)
			require.Len(t, sent, test.meanwhile+test.back, name)
		})
	}
}
