package rows

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestScheduleState_keepsEveryFieldAndRefusesShortRows(t *testing.T) {
	want := ScheduleState{1, Never, 3, 4, true, [16]byte{5}, 6, [16]byte{7}, "key", 8, 9, 10, 11, 12, ""}
	var got ScheduleState
	row := Encode(&want)
	require.NoError(t, Decode(row, &got))
	require.Equal(t, want, got)
	for n := range row {
		require.ErrorIs(t, Decode(row[:n], &got), ErrCorrupt)
	}
	want.SetOwed([]int64{13, 14})
	require.NoError(t, Decode(Encode(&want), &got))
	require.Equal(t, []int64{13, 14}, got.Owed())
	got.SetOwed(nil)
	require.Equal(t, row, Encode(&got))
}
