package matching

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// distantPeer is the owner of all partitions, over a link that can break.
type distantPeer struct {
	v1.MatchingServiceServer
	broken atomic.Bool
}

func (p *distantPeer) Owner(id routing.Partition) (v1.MatchingServiceServer, bool, error) {
	if p.broken.Load() {
		return nil, false, routing.CutOff(id, "b")
	}
	return p, false, nil
}

func TestAdd_isSentToAnotherNodeAtOnceIfThisOneCannotCallTheOwner(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		peer := &distantPeer{}
		f := timelessFixture(t, Options{Router: newStore(t, ""), Peers: peer})
		peer.MatchingServiceServer = f.Engine
		f.makeQueue("q", 1)
		peer.broken.Store(true)
		began := time.Now()
		_, err := f.AddTasks(f.ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{spec("x")}})
		require.True(t, reason.OtherAddress.Has(reason.Of(err)), err)
		require.Zero(t, time.Since(began))
	})
}
