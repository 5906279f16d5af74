package erasure_test

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/test/await"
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

func TestStopErasure_leavesNoChildOfAnErasedTask(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		c := matchingtest.NewMortalCluster(t)
		rng := rand.New(rand.NewPCG(1, 2))
		r := rig{c.Nodes[2].Fixture}
		r.CreateWith("q", matchingtest.Keeping(2))
		r.CreateWith("children", matchingtest.Keeping(2))
		bystander := specOf("bob")
		bystander.Delay = durationpb.New(time.Hour)
		r.Add("children", bystander)
		for round := range 6 {
			children := make([]*v1.TaskSpec, 250)
			for i := range children {
				children[i] = matchingtest.Spec(ann)
			}
			r.Waiting(specOf(ann), matchingtest.GatherStep("children", children...))
			time.Sleep(time.Second)

			// The crash holds the erasure up, so that the stop comes in the middle.
			var killing sync.WaitGroup
			killing.Go(func() { c.Kill(round, rng) })
			time.Sleep(time.Millisecond)
			id := r.start(ofTenant(ann))
			killing.Wait()
			await.NoError(t, "the stop", func() error {
				_, err := r.StopErasure(r.Ctx, &v1.StopErasureRequest{Namespace: "default", Id: id})
				return err
			})
			require.Equal(t, int64(251), r.endOf(id).GetErased()+r.erase(ofTenant(ann)).GetErased(), "round %d", round)
			r.requireGone(ann)
		}
		require.NotEmpty(t, r.spacesWith("the payload of bob"))
	})
}
