package sdk_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

func TestDeclare_deletesOnlyWhatNoInstanceHasNamedForFiveMinutes(t *testing.T) {
	yard := switchyardtest.Start(t)
	schedules := yard.Client.Schedules()
	yearly := switchyard.Schedule{Cron: "@yearly", Task: switchyard.Task{Kind: "k"}}
	in := func(queue, name string) switchyard.DeclaredSchedule {
		return switchyard.DeclaredSchedule{Queue: queue, Name: name, Schedule: yearly}
	}
	stored := func() (names []string) {
		for s, err := range schedules.List(t.Context(), "") {
			require.NoError(t, err)
			if s.Owner == "shop" {
				names = append(names, s.Queue+"/"+s.Name)
			}
		}
		return names
	}
	older := func() {
		require.NoError(t, schedules.Declare(t.Context(), "shop", in("a", "kept"), in("b", "removed")))
	}
	newer := func() { require.NoError(t, schedules.Declare(t.Context(), "shop", in("a", "kept"), in("a", "added"))) }
	_, err := schedules.Put(t.Context(), "b", "by-hand", yearly)
	require.NoError(t, err)
	require.NoError(t, schedules.Declare(t.Context(), "billing", in("b", "other")))
	older()
	_, err = schedules.Pause(t.Context(), "b", "removed")
	require.NoError(t, err)

	// The program was down for long, and then both versions run.
	yard.Advance(t, time.Hour)
	for range 3 {
		newer()
		yard.Advance(t, 2*time.Minute)
		older()
		yard.Advance(t, 2*time.Minute)
		require.Equal(t, []string{"a/added", "a/kept", "b/removed"}, stored())
	}
	removed, err := schedules.Get(t.Context(), "b", "removed")
	require.NoError(t, err)
	require.True(t, removed.Paused, "it has not been deleted and put again")

	newer()
	yard.Advance(t, 6*time.Minute)
	newer()
	require.Equal(t, []string{"a/added", "a/kept"}, stored())
	for _, name := range []string{"by-hand", "other"} {
		_, err := schedules.Get(t.Context(), "b", name)
		require.NoError(t, err)
	}
}
