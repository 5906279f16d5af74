package console

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestOutage_namesTheNodesThatMakeAMajority(t *testing.T) {
	for states, want := range map[string]string{
		"unreachable":                         "Start n1 again.",
		"replica unreachable":                 "Start n2 again.",
		"unreachable unreachable":             "Start n1 and n2 again.",
		"unreachable unreachable replica":     "Start n1 or n2 again.",
		"unreachable unreachable unreachable": "Start two of n1, n2 and n3 again.",
		"unreachable replica replica":         "", // An election is under way.
		"":                                    "",
	} {
		set := &v1.ReplicaSetStatus{Name: "s1"}
		for i, state := range strings.Fields(states) {
			set.Members = append(set.Members, &v1.ReplicaStatus{Id: fmt.Sprint("n", i+1), State: state})
		}
		a, _ := adviceFor(set)
		require.Equal(t, want, a.Do, states)
	}
}

func TestOutage_saysHowMuchOfTheStoreIsOutOfReach(t *testing.T) {
	for lost, want := range map[uint32]string{0: "", 1000: "A third", 1500: "Half", 600: show.Percent(0.2), 3000: ""} {
		require.Equal(t, want, shareUnreached(&v1.DescribeStoreResponse{BucketCount: 3000, Unreachable: lost}))
	}
}

func TestDead_takesNoRefusalForAnOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		full := reason.New(codes.ResourceExhausted, reason.Overloaded, nil, "no memory")
		var running atomic.Int32
		calls := make([]groupCall, 12)
		require.NoError(t, askWithinBudget(t.Context(), calls, func(c *groupCall) {
			defer running.Add(-1)
			if c.err = nil; running.Add(1) > 1 {
				c.err = full
				return
			}
			time.Sleep(time.Millisecond)
		}))
		for _, c := range calls {
			require.NoError(t, c.err)
		}
		require.ErrorIs(t, askWithinBudget(t.Context(), calls, func(c *groupCall) { c.err = full }), full)
	})
}
