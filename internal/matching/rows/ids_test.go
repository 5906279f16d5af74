package rows

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func TestIDKnown_goesByTheIDIfTheRowWasStampedByASlowClock(t *testing.T) {
	id := uuid.Must(uuid.NewV7())
	made := time.Unix(id.Time().UnixTime())
	row := IDRow{AddedAt: made.Add(-2 * time.Hour).UnixNano(), Ending: EndingCancelled}
	for after, want := range map[time.Duration]bool{-time.Hour: false, time.Second: true, time.Duration(DedupWindow): false} {
		known, err := IDKnown(nil, 1, routing.TaskID(id), row, made.Add(after).UnixNano())
		require.NoError(t, err)
		require.Equal(t, want, known, after)
	}
}
