package journal_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
)

func (r *rig) log(id string, lines ...string) {
	batch := &v1.AppendLogsRequest_Batch{Id: id}
	for _, text := range lines {
		batch.Lines = append(batch.Lines, &v1.LogLine{Text: text})
	}
	run := r.openLeased()
	run.Log(batch)
	r.apply(run)
}

func (r *rig) readLog(cursor int64) *v1.ReadLogResponse {
	page, err := journal.ReadLog(r.site, &r.task, cursor)
	require.NoError(r, err)
	return page
}

func TestLog_storesARepeatedBatchOnce(t *testing.T) {
	r := newRig(t)
	r.log("a", "one", "two")
	r.log("a", "one", "two")
	require.Len(t, r.readLog(0).GetLines(), 2)
	require.Equal(t, "two", r.readLog(-1).GetLines()[0].GetText())
}

func TestLog_dropsItsOldestLinesAndSaysHowMany(t *testing.T) {
	r := newRig(t)
	const batches = 30
	for i := range batches {
		r.log(fmt.Sprint(i), strings.Repeat("x", api.MaxLogBytes/20))
	}
	require.LessOrEqual(t, r.bytes, int64(api.MaxLogBytes))
	page := r.readLog(0)
	require.Positive(t, page.GetDropped())
	require.Equal(t, page.GetDropped()+1, page.GetLines()[0].GetNumber())
	require.EqualValues(t, batches, r.readLog(-1).GetLines()[0].GetNumber())
}
