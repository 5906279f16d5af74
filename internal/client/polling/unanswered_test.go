package polling

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
)

func TestUnanswered_keepsTheFirstAndLastPollsOfALongOutage(t *testing.T) {
	var u Unanswered
	for i := range 5000 {
		u.Add(strconv.Itoa(i))
	}
	require.Len(t, u, api.MaxAbandonedPolls)
	require.Subset(t, u, []string{"0", "499", "4500", "4999"})
}
