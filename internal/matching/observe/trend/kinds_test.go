package trend

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

func TestUnhandled_areTheKindsThatNoPartitionHasAWorkerFor(t *testing.T) {
	waiting := &v1.QueueActivity{Kinds: &v1.KindActivity{Waiting: map[string]int64{"a": 1, "b": 2}}}
	takesA := &v1.QueueActivity{Workers: []uint32{1}, Kinds: &v1.KindActivity{Taken: []uint64{KindID("a")}}}
	for name, c := range map[string]struct {
		reports []*v1.QueueActivity
		want    []lag.KindCount
	}{
		"no workers":                       {[]*v1.QueueActivity{waiting}, nil},
		"a worker elsewhere":               {[]*v1.QueueActivity{waiting, nil, waiting, takesA}, []lag.KindCount{{Kind: "b", Tasks: 4}}},
		"a worker whose kinds are unknown": {[]*v1.QueueActivity{waiting, takesA, {Workers: []uint32{2}}}, nil},
	} {
		for range 2 {
			sum := &v1.QueueActivity{}
			for _, a := range c.reports {
				Merge(sum, a)
			}
			require.Equal(t, c.want, Unhandled(sum), name)
			slices.Reverse(c.reports)
		}
	}
}

func TestUnhandled_areBounded(t *testing.T) {
	sum := &v1.QueueActivity{}
	for i := range 2 * maxWaitingKinds {
		Merge(sum, &v1.QueueActivity{Workers: []uint32{1}, Kinds: &v1.KindActivity{Waiting: map[string]int64{fmt.Sprint(i): 1}}})
	}
	require.Len(t, Unhandled(sum), maxWaitingKinds)
}
