package matching

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestExplain_admitsThatWorkersWithoutAHeartbeatMayAllHaveDied(t *testing.T) {
	const doubt = "2 leased tasks have had no heartbeat for 40s"
	toExplain(t, nil, func(f *fixture) {
		f.addSome("q", 3)
		dead, promised := f.takeFor("dead", 2, 0), f.takeFor("slow", 1, 120)[0]
		time.Sleep(20 * time.Second)
		require.NotContains(f, f.explainQueue("q").GetSummary(), "heartbeat")
		time.Sleep(20 * time.Second)
		e := f.explainQueue("q")
		require.Nil(f, e.GetSilent(), "--silent asks for no confirmation, so it must not select a guess")
		require.Contains(f, e.GetSummary(), doubt)
		require.NotContains(f, e.GetSummary(), "keeping up")
		require.Equal(f, "switchyard task list q --silent-for 40s", e.GetNextStep())
		require.Contains(f, f.explain(dead[0].GetId(), nil).GetReasons()[0].GetText(), "its worker has sent no heartbeat for 40s")
		require.Empty(f, f.explain(promised.GetId(), nil).GetReasons())

		id := f.addSpecs(1, nil)[0].Id
		require.Contains(f, f.explain(id, nil).String(), doubt)
		time.Sleep(2 * time.Second)
		require.Contains(f, f.explain(id, nil).String(), "--release --silent-for 42s")

		for _, task := range dead {
			f.showLife(task)
		}
		require.NotContains(f, f.explainQueue("q").GetSummary(), "heartbeat")
	})
}

func TestExplainTask_saysThatAHandlerMayHang(t *testing.T) {
	toExplain(t, nil, func(f *fixture) {
		f.addSome("q", 6)
		usual := f.takeFor("w", 6, 15)
		time.Sleep(10 * time.Second)
		f.complete("q", usual...)
		f.addSome("q", 1)
		task := f.takeFor("w", 1, 15)[0]
		for range 4 {
			require.Empty(f, f.explain(task.GetId(), nil).GetReasons())
			time.Sleep(12 * time.Second)
			f.showLife(task)
		}
		reasons := f.explain(task.GetId(), nil).GetReasons()
		require.Len(f, reasons, 1)
		require.Equal(f, "it has been running for 48s, while tasks in its queue usually take 10s", reasons[0].GetText())
		require.Equal(f, "switchyard task update q "+task.GetId()+" --release", reasons[0].GetRemedies()[0].GetCommand())
	})
}
