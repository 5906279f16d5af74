package eviction

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func sized(queue string, partition int32, bytes int64) size {
	return size{routing.Root("default", queue).Sibling(partition), bytes}
}

func TestPlan_shortensTheLargestQueuesFirst(t *testing.T) {
	logs0, logs1, reports, mail := sized("logs", 0, 600), sized("logs", 1, 200), sized("reports", 0, 400), sized("mail", 0, 10)
	sizes := []size{logs0, logs1, reports, mail}
	require.Equal(t, []cut{{logs0, 525}, {logs1, 175}}, plan(sizes, 100))
	require.Equal(t, []cut{{logs0, 225}, {logs1, 75}, {reports, 300}}, plan(sizes, 600))
	require.Equal(t, []cut{{logs0, 0}, {logs1, 0}, {reports, 0}, {mail, 0}}, plan(sizes, 5000))
}

func TestPlan_removesWhatIsNeededAndHardlyMore(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 1000 {
		var sizes []size
		var total, removed int64
		for i := range 1 + r.Int32N(20) {
			sizes = append(sizes, sized(fmt.Sprint("q", r.IntN(5)), i, 1+r.Int64N(1<<r.IntN(40))))
			total += sizes[i].bytes
		}
		needed := 1 + r.Int64N(total)
		for _, c := range plan(sizes, needed) {
			removed += c.bytes - c.keep
		}
		require.GreaterOrEqual(t, removed, needed, "%v", sizes)
		require.LessOrEqual(t, removed, needed+2*int64(len(sizes)), "%v", sizes)
	}
}

func TestLedger_waitsForTheSpaceOfEarlierRounds(t *testing.T) {
	var l ledger
	now := time.Unix(1, 0)
	require.EqualValues(t, 1000, l.owed(1000, now))
	l.note(1000, now)
	require.Zero(t, l.owed(1010, now.Add(time.Minute)))
	require.EqualValues(t, 500, l.owed(1500, now.Add(time.Minute)), "the disk goes on filling")
	require.EqualValues(t, 200, l.owed(200, now.Add(settleTime)), "it was not enough")
}
