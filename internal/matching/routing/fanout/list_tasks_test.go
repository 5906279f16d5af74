package fanout

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
)

func TestSearchPacer_searchesTogetherWorkAQuarterOfTheTime(t *testing.T) {
	const step = 2 * time.Millisecond
	for _, searches := range []int{1, 2, 20} {
		var p searchPacer
		start := time.Unix(1000, 0)
		next := make([]time.Time, searches) // when each takes its next step
		for i := range next {
			next[i] = start
		}
		const steps = 2000
		for i := range steps {
			at := &next[i%searches]
			end := at.Add(step)
			*at = end.Add(p.rest(*at, end))
		}
		require.InDelta(t, 0.25, float64(steps*step)/float64(p.free.Sub(start)), 0.01, "%d searches", searches)
	}
}

func TestSearchPacer_searchesThatGaveUpLeaveLittleDebt(t *testing.T) {
	var p searchPacer
	now := time.Unix(1000, 0)
	for range 1000 {
		require.LessOrEqual(t, p.rest(now.Add(-time.Minute), now), listTime)
	}
	now = now.Add(time.Second)
	require.Equal(t, 3*time.Millisecond, p.rest(now.Add(-time.Millisecond), now))
}

func TestPageToken_isOnlyForItsList(t *testing.T) {
	token := pageToken("dead tasks of default a", []byte("here"))
	if at, err := readPageToken(token, "dead tasks of default a"); err != nil || string(at) != "here" {
		t.Errorf("%q, %v", at, err)
	}
	if at, err := readPageToken("", "queues of default"); err != nil || at != nil {
		t.Errorf("the beginning: %q, %v", at, err)
	}
	for _, list := range []string{"dead tasks of default b", "dead tasks of other a", "queues of default"} {
		if _, err := readPageToken(token, list); reason.Of(err) != reason.InvalidPageToken {
			t.Errorf("taken for the %s: %v", list, err)
		}
	}
	for _, bad := range []string{"x", "AAA", "!", token[1:]} {
		if _, err := readPageToken(bad, "dead tasks of default a"); reason.Of(err) != reason.InvalidPageToken {
			t.Errorf("%q: %v", bad, err)
		}
	}
}
