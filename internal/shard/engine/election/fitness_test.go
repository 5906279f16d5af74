package election

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// settle breaks the links whose bits are set, and checks that mastership comes to rest on a member that none outdoes.
func settle(t *testing.T, names []string, bits uint64) {
	g := newGroup(names)
	g.run(time.Second)
	var cut []link
	for _, from := range names {
		for _, to := range names {
			if from == to {
				continue
			}
			if bits&1 == 1 {
				g.broken[link{from, to}] = true
				cut = append(cut, link{from, to})
			}
			bits >>= 1
		}
	}
	g.run(10 * time.Second)
	require.LessOrEqual(t, strings.Count(g.out.String(), "\n"), 2, "%v\n%s", cut, &g.out)
	g.out.Reset()
	g.run(5 * time.Second)
	require.Empty(t, g.out.String(), "%v", cut)

	// If one member is linked with all others, every client can be served.
	linkedWithAll := func(id string) bool {
		for _, other := range names {
			if !g.reaches(id, other) || !g.reaches(other, id) {
				return false
			}
		}
		return true
	}
	for _, id := range names {
		require.True(t, linkedWithAll(g.master) || !linkedWithAll(id), "%s is the master instead of %s: %v", g.master, id, cut)
	}
}

func TestMastership_comesToRestWhateverLinksAreBroken(t *testing.T) {
	for bits := range uint64(1 << 6) {
		settle(t, []string{"a", "b", "c"}, bits)
	}
	r := rand.New(rand.NewPCG(1, 1))
	for range 100 {
		settle(t, []string{"a", "b", "c", "d"}, r.Uint64())
		settle(t, []string{"a", "b", "c", "d", "e"}, r.Uint64()&r.Uint64())
	}
}
