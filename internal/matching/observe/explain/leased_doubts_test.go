package explain_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestExplain_admitsThatWorkersWithoutAHeartbeatMayAllHaveDied(t *testing.T) {
	const doubt = "2 leased tasks have had no heartbeat for 40s"
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		f.AddSome("q", 3)
		dead, promised := f.TakeFor("dead", 2, 0), f.TakeFor("slow", 1, 120)[0]
		time.Sleep(20 * time.Second)
		require.NotContains(f, f.QueueExplanation("q").GetSummary(), "heartbeat")
		time.Sleep(20 * time.Second)
		e := f.QueueExplanation("q")
		require.Nil(f, e.GetSilent(), "--silent asks for no confirmation, so it must not select a guess")
		require.Contains(f, e.GetSummary(), doubt)
		require.NotContains(f, e.GetSummary(), "keeping up")
		require.Equal(f, "switchyard task list q --silent-for 40s", e.GetNextStep())
		require.Contains(f, f.Explain(dead[0].GetId(), nil).GetReasons()[0].GetText(), "its worker has sent no heartbeat for 40s")
		require.Empty(f, f.Explain(promised.GetId(), nil).GetReasons())

		id := f.AddSpecs(1, nil)[0].Id
		require.Contains(f, f.Explain(id, nil).String(), doubt)
		time.Sleep(2 * time.Second)
		require.Contains(f, f.Explain(id, nil).String(), "--release --silent-for 42s")

		for _, task := range dead {
			f.ShowLife(task)
		}
		require.NotContains(f, f.QueueExplanation("q").GetSummary(), "heartbeat")
	})
}

func TestExplainTask_saysThatAHandlerMayHang(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		f.AddSome("q", 6)
		usual := f.TakeFor("w", 6, 15)
		time.Sleep(10 * time.Second)
		f.Complete("q", usual...)
		f.AddSome("q", 1)
		task := f.TakeFor("w", 1, 15)[0]
		for range 4 {
			require.Empty(f, f.Explain(task.GetId(), nil).GetReasons())
			time.Sleep(12 * time.Second)
			f.ShowLife(task)
		}
		reasons := f.Explain(task.GetId(), nil).GetReasons()
		require.Len(f, reasons, 1)
		require.Equal(f, "it has been running for 48s, while tasks in its queue usually take 10s", reasons[0].GetText())
		require.Equal(f, "switchyard task update q "+task.GetId()+" --release", reasons[0].GetRemedies()[0].GetCommand())
	})
}
