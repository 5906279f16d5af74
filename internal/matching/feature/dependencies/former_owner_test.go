package dependencies_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestAfter_aRegistrationThatHangsAtAFormerOwnerIsRepeatedAtTheNext(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		peers := &matchingtest.DistantPeers{}
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Peers: peers, Partitions: 1})
		peers.Engine = f.Engine
		parent := matchingtest.Spec("")
		f.Add("p", parent)
		peers.DelayAll(time.Hour)
		time.AfterFunc(time.Second, func() {
			peers.DelayAll(0)
			f.UnloadAll("q", 1)
		})

		began := time.Now()
		require.Nil(t, f.Add("q", matchingtest.SpecAfter("p", parent))[0].GetError())
		require.Less(t, time.Since(began), 5*time.Second)
		f.Complete("p", f.Poll("p", 1, 0, 0)...)
		require.Len(t, f.Poll("q", 2, time.Minute, 0), 1)
	})
}
