package steps_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestLog_isFollowedOverAttemptsAndTakesABatchOnce(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.Add("q", matchingtest.Spec("a"))
		l := f.Next()
		f.WriteLog(l, "x", 0, "one")
		f.WriteLog(l, "x", 0, "one")
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken()})
		l = f.Next()
		time.AfterFunc(time.Second, func() { f.WriteLog(l, "y", 3, "five") })
		got := f.LogOf(l, 1)
		require.Equal(f, []any{int64(5), int64(3), int32(2), false}, []any{got.Cursor, got.Dropped, got.Lines[0].Attempt, got.Done})
		time.AfterFunc(time.Second, func() { f.Complete("q", l) })
		require.True(f, f.LogOf(l, 5).GetDone())
		require.Equal(f, "five", f.LogOf(l, -1).GetLines()[0].GetText())
		time.Sleep(15 * time.Minute)
		f.RequireNothingKept()
	})
}

func TestLog_thatIsFullDropsItsOldestLinesAndCountsThem(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.Add("q", matchingtest.Spec("a"))
		l := f.Next()
		for range 30 {
			f.WriteLog(l, "", 0, slices.Repeat([]string{strings.Repeat("x", 1000)}, 100)...)
		}
		var kept, dropped int64
		for page := (&v1.ReadLogResponse{More: true}); page.More; {
			page = f.LogOf(l, page.Cursor)
			kept += int64(len(page.Lines))
			dropped += page.Dropped
		}
		require.EqualValues(f, 3000, kept+dropped)
		require.InDelta(f, 1000, kept, 150)
	})
}
