package errorgroup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTally_showsWhatVariedAndKeepsWhatDidNot(t *testing.T) {
	var tally Tally[int]
	for i, host := range []string{"b", "a", "a", "a"} {
		tally.Add(Failure[int]{Task: i, Kind: "hook", Error: "dial tcp " + host + ".example:443: refused after 3 tries", Dead: i == 0,
			AddedAt: []int64{5, 6, 2, 7}[i], At: []int64{20, 40, 30, 10}[i]})
	}
	tally.Add(Failure[int]{Error: "something else"})
	groups := tally.Groups()
	require.Len(t, groups, 2)
	g := groups[0]
	require.Equal(t, "dial tcp <address>: refused after <number> tries", g.Pattern())
	require.Equal(t, "dial tcp <address>: refused after 3 tries", g.Text())
	require.Equal(t, []int64{3, 1, 10, 40}, []int64{g.Retrying, g.Dead, g.Earliest, g.Newest.At})
	require.Equal(t, []int{1, 2}, []int{g.Newest.Task, g.Oldest})
	top, others := g.Variables[0].Top()
	require.Equal(t, []Count{{"a.example:443", 3}, {"b.example:443", 1}}, top)
	require.Zero(t, others)
}

func TestTally_findsAFrequentErrorAndValueBehindManyRareOnes(t *testing.T) {
	var tally Tally[int]
	letters := strings.NewReplacer("0", "q", "1", "r", "2", "s", "3", "t", "4", "u", "5", "v", "6", "w", "7", "x", "8", "y", "9", "z")
	const n = 3000
	for i := range n {
		tally.Add(Failure[int]{Error: "no " + letters.Replace(fmt.Sprint(i))})
		if i >= 1000 {
			tally.Add(Failure[int]{Error: fmt.Sprintf("user %d is gone", i)})
		}
		if i >= 2000 {
			tally.Add(Failure[int]{Error: "user 7 is gone"})
		}
	}
	groups, total := tally.Groups(), tally.Ungrouped
	require.Len(t, groups, MaxGroups)
	for _, g := range groups {
		total += g.Tasks()
	}
	require.EqualValues(t, 2*n, total)
	require.EqualValues(t, n, groups[0].Tasks())
	top, others := groups[0].Variables[0].Top()
	require.Len(t, top, keptValues)
	require.Equal(t, Count{"7", 1000}, top[0])
	require.EqualValues(t, 2000-(keptValues-1), others)
}

func TestStatus_followsSilenceAndMarks(t *testing.T) {
	const newest = int64(1000 * time.Hour)
	for _, c := range []struct {
		name         string
		gap, silence time.Duration
		mark         Mark
		want         Status
		cameBack     bool
	}{
		{"frequent, less than a minute ago", time.Second, 59 * time.Second, Mark{}, Failing, false},
		{"frequent, a minute ago", time.Second, time.Minute, Mark{}, Quiet, false},
		{"very rare, a day ago", 100 * time.Hour, 24 * time.Hour, Mark{}, Quiet, false},
		{"rare, nine gaps ago", time.Hour, 9 * time.Hour, Mark{}, Failing, false},
		{"rare, ten gaps ago", time.Hour, 10 * time.Hour, Mark{}, Quiet, false},
		{"resolved", time.Second, time.Second, Mark{Resolved, newest}, Resolved, false},
		{"failed after it was resolved", time.Second, time.Second, Mark{Resolved, newest - 1}, Failing, true},
		{"came back long ago", time.Second, 2 * time.Hour, Mark{Resolved, newest - 1}, Quiet, true},
		{"failed after it was ignored", time.Second, time.Second, Mark{Ignored, newest - 1}, Ignored, false},
	} {
		var tally Tally[int]
		for i := range int64(5) {
			tally.Add(Failure[int]{Dead: true, At: newest - i*int64(c.gap)})
		}
		status, cameBack := tally.Groups()[0].Status(c.mark, newest+int64(c.silence))
		require.Equal(t, c.want, status, c.name)
		require.Equal(t, c.cameBack, cameBack, c.name)
	}
}

func TestStatus_followsTheLatestFailuresAndWaitsForRetries(t *testing.T) {
	const newest = int64(1000 * time.Hour)
	var tally Tally[int]
	after := func(silence time.Duration) Status {
		s, _ := tally.Groups()[0].Status(Mark{}, newest+int64(silence))
		return s
	}
	for i := range int64(20) {
		tally.Add(Failure[int]{Dead: true, At: newest - (20-i)*int64(time.Hour)})
		tally.Add(Failure[int]{Dead: true, At: newest - i*int64(time.Second)})
	}
	require.Equal(t, Quiet, after(time.Minute), "old tasks do not slow the rhythm")
	tally.Add(Failure[int]{At: newest})
	require.Equal(t, Failing, after(59*time.Minute))
	require.Equal(t, Quiet, after(time.Hour))
}
