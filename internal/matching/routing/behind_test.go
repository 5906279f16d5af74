package routing

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBehind_lets_partitions_take_turns_that_are_about_as_far_behind(t *testing.T) {
	heads := []Head{{time.Minute, 1}, {}, {58 * time.Second, 1}, {20 * time.Second, 1}}
	for last, want := range []int32{2, 2, 0, 0} {
		got, _ := Behind(heads, int32(last))
		require.Equal(t, want, got)
	}
}

func TestBehind_goes_by_age_unless_a_priority_comes_first(t *testing.T) {
	for name, c := range map[string]struct {
		heads []Head
		want  int32 // -1 for none
	}{
		"one partition":         {[]Head{{time.Hour, 3}}, -1},
		"much older":            {[]Head{{4 * time.Minute, 3}, {14 * time.Minute, 3}, {5 * time.Minute, 3}}, 1},
		"a little older":        {[]Head{{5 * time.Minute, 3}, {280 * time.Second, 3}}, -1},
		"young":                 {[]Head{{4 * time.Second, 3}, {}}, -1},
		"others have nothing":   {[]Head{{}, {time.Minute, 3}}, 1},
		"others are urgent":     {[]Head{{time.Hour, 3}, {time.Second, 3}, {time.Second, 2}}, -1},
		"less urgent and older": {[]Head{{time.Hour, 5}, {time.Minute, 3}, {2 * time.Minute, 3}}, 2},
		"older and more urgent": {[]Head{{time.Hour, 1}, {time.Second, 3}}, 0},
	} {
		got, ok := Behind(c.heads, 0)
		if !ok {
			got = -1
		}
		require.Equal(t, c.want, got, name)
	}
}
