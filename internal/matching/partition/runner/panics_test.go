package runner

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func TestPanics_countsThoseOfTenMinutes(t *testing.T) {
	id, minute := routing.Root("n", "q"), int64(time.Minute)
	for name, test := range map[string]struct {
		at   []int64 // minutes
		look int64
		away bool
		text string
	}{
		"none":               {nil, 0, false, ""},
		"two":                {[]int64{0, 1}, 2, false, "was reloaded"},
		"three":              {[]int64{0, 1, 9}, 10, true, "stays unloaded"},
		"three over longer":  {[]int64{0, 6, 11}, 12, false, "was reloaded"},
		"three, an hour ago": {[]int64{0, 1, 2}, 63, false, ""},
		"one, long ago":      {[]int64{0}, 11, false, ""},
	} {
		var b Panics
		for _, at := range test.at {
			b.add(id, at*minute, "boom")
		}
		what, away := b.Of(id, test.look*minute)
		require.Equal(t, test.away, away, name)
		require.True(t, strings.Contains(what, test.text) && (what == "") == (test.text == ""), "%s: %s", name, what)
	}
}
