package peers

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/membership/reach"
)

func TestCutOff_lastsFromTheFirstConfirmationUntilTheLinkHeals(t *testing.T) {
	now := time.Unix(0, 0)
	clock := func() time.Time { return now }
	broken := []reach.Node{{Name: "b", Report: reach.Report{MissedBy: reach.SetOf("a")}}, {Name: "c", Report: reach.Report{MissedBy: reach.SetOf("b")}}}
	c := cutOff(nil).next(broken, "a", now)
	require.False(t, c.lasts("b", clock))

	now = now.Add(repairTime)
	c = c.next(broken, "a", now)
	require.True(t, c.lasts("b", clock))
	require.False(t, c.lasts("c", clock), "that link is another node's")
	require.False(t, c.next([]reach.Node{{Name: "b"}}, "a", now).lasts("b", clock))
}
