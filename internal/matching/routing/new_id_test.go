package routing

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
)

func TestNewTaskID_hasTheGivenTimeWhateverTheMachineShows(t *testing.T) {
	for _, ahead := range []time.Duration{0, time.Hour, -8 * 24 * time.Hour} {
		now := time.Now().Add(ahead)
		id := uuid.UUID(NewTaskID(now.UnixNano()))
		require.EqualValues(t, 7, id.Version())
		require.WithinDuration(t, now, time.Unix(id.Time().UnixTime()), 10*time.Second)
	}
}
