package steps_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func followStream(f *matchingtest.Fixture, l *v1.LeasedTask, cursor int64) (*v1.ReadStreamResponse, error) {
	return f.ReadStream(f.Ctx, &v1.ReadStreamRequest{Namespace: "default", Queue: "q", Id: l.GetId(), Stream: "answer", Cursor: cursor, Wait: durationpb.New(time.Minute)})
}

func TestStream_wakesItsReaderForItsOwnEntriesAndGoesWithItsTask(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.Add("q", matchingtest.Spec("a"))
		l := f.Next()
		time.AfterFunc(time.Second, func() { f.WriteLog(l, "x", 0, "noise") })
		time.AfterFunc(2*time.Second, func() { f.WriteStream(l, "other", "noise") })
		time.AfterFunc(3*time.Second, func() { f.WriteStream(l, "answer", "one", "two") })
		page, err := followStream(f, l, -1)
		require.NoError(f, err)
		require.Len(f, page.GetEntries(), 2)
		require.Empty(f, f.Repair("q", false).GetFindings())

		time.AfterFunc(time.Second, func() { f.Complete("q", l) })
		page, err = followStream(f, l, 2)
		require.NoError(f, err)
		require.True(f, page.GetDone())
		time.Sleep(15 * time.Minute)
		f.RequireNothingKept()
		_, err = followStream(f, l, 2)
		require.Contains(f, []string{reason.StreamNotKept, reason.TaskNotFound}, reason.Of(err))
	})
}
