package doctor

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

func TestJudge_saysWhetherAFullDiskRefusesAdds(t *testing.T) {
	for name, c := range map[string]struct {
		set, storeError string
		alerts          []Alert
		want            string
	}{
		"a single node":            {want: "free; adds are refused"},
		"a follower":               {set: "s1", want: "free; its replica set still accepts adds"},
		"another set has no room":  {set: "s1", alerts: []Alert{{Code: shard.DiskFull.String(), ReplicaSet: "s2"}}, want: "still accepts adds"},
		"its own set has no room":  {set: "s1", alerts: []Alert{{Code: shard.DiskFull.String(), ReplicaSet: "s1"}}, want: "free; adds are refused"},
		"the store does not reply": {set: "s1", storeError: "timeout", want: "free"},
	} {
		t.Run(name, func(t *testing.T) {
			f := healthy()
			f.Alerts, f.StoreError = c.alerts, c.storeError
			f.Members[0].Node.ReplicaSet = c.set
			f.Members[0].Node.Disk.Full = true
			all := problems(f)
			i := slices.IndexFunc(all, func(found Finding) bool { return found.Check == "disk" })
			require.Regexp(t, c.want+"$", all[i].Fact)
		})
	}
}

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
