package doctor

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

func TestJudge_makesOneProblemOfWhatTheStoreAndANodeBothReport(t *testing.T) {
	f := healthy()
	f.Members[0].Node.Disk.Full = true
	f.Alerts = []Alert{
		{Code: shard.DiskFull.String(), ReplicaSet: "s1"},
		{Code: shard.DiskFull.String(), ReplicaSet: "s1", Member: "n1", Mild: true},
	}
	news := func() (all []string) {
		for _, found := range problems(f) {
			if !found.Secondary {
				all = append(all, string(found.Problem)+" "+found.Node+found.ReplicaSet)
			}
		}
		return all
	}
	require.Equal(t, []string{"disk_full n1"}, news())
	f.Members[0].Node = nil // It is of an older release.
	require.Subset(t, news(), []string{"disk_full s1", "disk_low n1"})
}
