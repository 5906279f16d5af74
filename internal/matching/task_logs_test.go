package matching

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func (f *fixture) log(l *v1.LeasedTask, id string, dropped int32, texts ...string) {
	f.Helper()
	batch := &v1.AppendLogsRequest_Batch{LeaseToken: l.GetLeaseToken(), Id: id, Dropped: dropped}
	for _, text := range texts {
		batch.Lines = append(batch.Lines, &v1.LogLine{Text: text})
	}
	resp, err := f.AppendLogs(f.ctx, &v1.AppendLogsRequest{Namespace: "default", Queue: "q", Batches: []*v1.AppendLogsRequest_Batch{batch}})
	require.NoError(f, err)
	require.Nil(f, resp.GetResults()[0].GetError())
}

func (f *fixture) readLog(l *v1.LeasedTask, cursor int64) *v1.ReadLogResponse {
	f.Helper()
	resp, err := f.ReadLog(f.ctx, &v1.ReadLogRequest{Namespace: "default", Queue: "q", Id: l.GetId(), Cursor: cursor, Wait: durationpb.New(time.Minute)})
	require.NoError(f, err)
	return resp
}

func TestLog_isFollowedOverAttemptsAndTakesABatchOnce(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		f.add("q", spec("a"))
		l := f.next()
		f.log(l, "x", 0, "one")
		f.log(l, "x", 0, "one")
		f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken()})
		l = f.next()
		time.AfterFunc(time.Second, func() { f.log(l, "y", 3, "five") })
		got := f.readLog(l, 1)
		require.Equal(f, []any{int64(5), int64(3), int32(2), false}, []any{got.Cursor, got.Dropped, got.Lines[0].Attempt, got.Done})
		time.AfterFunc(time.Second, func() { f.complete("q", l) })
		require.True(f, f.readLog(l, 5).GetDone())
		require.Equal(f, "five", f.readLog(l, -1).GetLines()[0].GetText())
		time.Sleep(15 * time.Minute)
		f.requireNothingKept()
	})
}

func TestLog_thatIsFullDropsItsOldestLinesAndCountsThem(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		f.add("q", spec("a"))
		l := f.next()
		for range 30 {
			f.log(l, "", 0, slices.Repeat([]string{strings.Repeat("x", 1000)}, 100)...)
		}
		var kept, dropped int64
		for page := (&v1.ReadLogResponse{More: true}); page.More; {
			page = f.readLog(l, page.Cursor)
			kept += int64(len(page.Lines))
			dropped += page.Dropped
		}
		require.EqualValues(f, 3000, kept+dropped)
		require.InDelta(f, 1000, kept, 150)
	})
}
