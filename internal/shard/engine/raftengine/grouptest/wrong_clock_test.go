package grouptest

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// withClocks returns a set of three, in which the members that are keys of wrong have a wrong clock.
func withClocks(t *testing.T, wrong *sync.Map) *virtualSet {
	return newVirtualSet(t, 3, func(s *virtualSet) {
		s.wrongClock = func(name string) bool {
			_, is := wrong.Load(name)
			return is
		}
	})
}

func TestMaster_withAWrongClockHandsOverToAHealthyMember(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var wrong sync.Map
		s := withClocks(t, &wrong)
		wrong.Store("a", true)
		wrong.Store("b", true)
		s.awaitMaster("c")
		require.Contains(t, s.logged(), "clock is wrong; handing over mastership")

		wrong.Clear()
		s.stays("c", 10*time.Second)
		wrong.Store("c", true)
		s.stays("c", 30*time.Second) // The others were unhealthy a moment ago.
		time.Sleep(20 * time.Second)
		s.awaitMaster("a", "b")
	})
}

func TestHandOver_prefersAHealthyMember(t *testing.T) {
	for unhealthy, healthy := range map[string]string{"b": "c", "c": "b"} {
		t.Run(healthy, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				var wrong sync.Map
				s := withClocks(t, &wrong)
				wrong.Store(unhealthy, true)
				s.stays("a", recovery)
				require.NoError(t, s.members["a"].engine.HandOver(t.Context(), ""))
				require.Equal(t, healthy, s.members["a"].engine.Status().Master)
			})
		})
	}
}
