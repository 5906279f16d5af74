package raftengine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

func TestRetention_keepsTheLogWhileARebuildAdvancesAndTheDiskHasRoom(t *testing.T) {
	now := time.Unix(1000, 0)
	advancing := []raftrpc.Rebuild{{Index: 30, Advanced: now.Add(-time.Second)}}
	stalled := []raftrpc.Rebuild{{Index: 30, Advanced: now.Add(-rebuildStall)}}
	for name, c := range map[string]struct {
		retention
		want uint64
	}{
		"no rebuild":          {retention{hasRoom: true}, noEntry},
		"catching up":         {retention{hasRoom: true, rebuilds: advancing}, 30},
		"stalled":             {retention{hasRoom: true, rebuilds: stalled}, noEntry},
		"a long installation": {retention{hasRoom: true, sending: []uint64{30}, rebuilds: stalled}, 30},
		"two members":         {retention{hasRoom: true, sending: []uint64{20}, rebuilds: advancing}, 20},
		"too late for one":    {retention{hasRoom: true, first: 22, sending: []uint64{20}, rebuilds: advancing}, 30},
		"little room":         {retention{sending: []uint64{20}, rebuilds: advancing}, noEntry},
	} {
		assert.Equal(t, c.want, c.keepFrom(now), name)
	}
}
