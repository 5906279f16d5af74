package owner

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func TestEviction_takesOnlyFromTheIdleAndTheGreedy(t *testing.T) {
	a, b, sticky := routing.Root("a", "q"), routing.Root("b", "q"), routing.Partition{Namespace: "a", Queue: "q", Sticky: "w"}
	flood := append(slices.Repeat([]resident{{id: sticky}}, 4), resident{b, evictAfter / 2})
	for name, c := range map[string]struct {
		all             []resident
		wanted, evicted routing.Partition
	}{
		"the longest idle":               {[]resident{{a, evictAfter}, {b, 2 * evictAfter}}, sticky, b},
		"a flood, for another namespace": {flood, b.Sibling(1), sticky},
		"a flood, for its own queue":     {flood, a, sticky},
		"nothing for the flood":          {all: flood, wanted: sticky},
		"nothing among equals":           {all: []resident{{id: a}, {id: b}}, wanted: routing.Root("c", "q")},
	} {
		evicted, _ := chooseEviction(c.all, c.wanted)
		require.Equal(t, c.evicted, evicted, name)
	}
}
