package partitiontest

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func TestPolls_takeFewTasksWithKeysAheadOfASlowStore(t *testing.T) {
	for keyed, ahead := range map[bool]int{false: 1000, true: 300} {
		q := New(Options{})
		root := q.At(0)
		tasks := make([]rows.Body, 1000)
		for i := 0; keyed && i < len(tasks); i++ {
			tasks[i].Constraints = &rows.Constraints{Key: strconv.Itoa(i)}
		}
		root.Add(nil, tasks...)
		q.Rest()

		q.Begin = func(w *Work) { q.Clock.After(time.Second, w.End) }
		leased, delivered := 0, 0
		for range 10 {
			p := root.Poll(100, 0, func(got []Task) { delivered += len(got) })
			leased += len(p.Granted)
		}
		require.Equal(t, ahead, leased)
		q.Pass(10 * time.Second)
		require.Equal(t, len(tasks), delivered, "a poll that is held back does not end empty")
	}
}
