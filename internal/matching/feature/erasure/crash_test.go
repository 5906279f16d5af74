package erasure_test

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestErasure_goesOnAfterACrashAndCountsEachTaskOnce(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		c := matchingtest.NewMortalCluster(t)
		rng := rand.New(rand.NewPCG(1, 2))
		rig{c.Nodes[0].Fixture}.CreateWith("q", matchingtest.Keeping(2))
		for round := range 4 {
			// Partition 0 shares its node with the driver, and partition 1 does not.
			r := rig{c.Nodes[2].Fixture}
			children := make([]*v1.TaskSpec, 450)
			for i := range children {
				children[i] = matchingtest.Spec(string(envelope.Marshal([]string{envelope.Offload}, fmt.Append(nil, round, "-", i), nil)))
				children[i].Headers = map[string]string{"for": ann}
			}
			r.Waiting(specOf(ann), matchingtest.GatherStep("q", children...))
			time.Sleep(time.Second)

			var killing sync.WaitGroup
			killing.Go(func() { c.Kill(round, rng) })
			time.Sleep(time.Millisecond)
			id := r.start(ofTenant(ann))
			killing.Wait()

			e := r.endOf(id)
			require.Equal(t, v1.ErasureState_ERASURE_STATE_DONE, e.GetState())
			require.Equal(t, [4]int64{451, 451, 450, 450}, counts(e), "round %d", round)
			r.requireGone(ann)
			r.RequireSound("q")
		}
	})
}
