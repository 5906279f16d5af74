package raftrpc

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestRaftsHeartbeat_isSentUnlessARegularOneOfItsTermWasJustAccepted(t *testing.T) {
	for name, tt := range map[string]struct {
		period   time.Duration
		accepted bool
		term     uint64
		sent     int
	}{
		"accepted":     {time.Hour, true, 1, 1},
		"refused":      {time.Hour, false, 1, 2},
		"another term": {time.Hour, true, 2, 2},
		"too old":      {time.Nanosecond, true, 1, 2},
	} {
		t.Run(name, func(t *testing.T) {
			a := bare(t, "a", "c1", nil)
			b := bare(t, "b", "c1", nil)
			a.t.PaceHeartbeats(tt.period)
			got := make(chan struct{}, 2)
			go func() {
				for {
					select {
					case rpc := <-b.t.Consumer():
						got <- struct{}{}
						rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: tt.accepted}, nil)
					case <-t.Context().Done():
						return
					}
				}
			}()
			to := raft.Server{ID: "b", Address: raft.ServerAddress(b.t.opts.Address)}
			require.NoError(t, a.t.RegularHeartbeat(to, 1))
			var resp raft.AppendEntriesResponse
			require.NoError(t, a.t.AppendEntries(to.ID, to.Address, &raft.AppendEntriesRequest{Term: tt.term}, &resp))
			require.Equal(t, tt.accepted, resp.Success)
			require.Len(t, got, tt.sent)
		})
	}
}
