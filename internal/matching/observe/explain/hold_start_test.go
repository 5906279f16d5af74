package explain_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestExplain_letsAReadyTaskStartAtTheEndOfAHold(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		defer f.Handle(1, time.Second, func(task *v1.LeasedTask) { f.Complete("q", task) })()
		_, err := f.HoldQueue(f.Ctx, &v1.HoldQueueRequest{Namespace: "default", Queue: "q", Duration: durationpb.New(100 * time.Second)})
		require.NoError(f, err)
		held := f.AddSpecs(1, func(int, *v1.TaskSpec) {})[0]
		time.Sleep(10 * time.Second)
		require.InDelta(f, 90, f.Explain(held.Id, nil).GetStart().GetWait().AsDuration().Seconds(), 5)
	})
}
