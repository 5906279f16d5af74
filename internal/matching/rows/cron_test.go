package rows

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCronState_keepsEveryFieldAndRefusesShortRows(t *testing.T) {
	want := CronState{1, Never, 3, 4, true, [16]byte{5}, 6, [16]byte{7}, "key", 8, 9, 10, 11, 12}
	var got CronState
	row := want.encode()
	require.NoError(t, got.decode(row))
	require.Equal(t, want, got)
	for n := range row {
		require.ErrorIs(t, got.decode(row[:n]), ErrCorrupt)
	}
}
