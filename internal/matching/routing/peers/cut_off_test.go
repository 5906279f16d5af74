package peers

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/membership/reach"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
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

func TestOwner_isCutOffWhenItsSuccessorCannotBeCalled(t *testing.T) {
	for _, self := range []string{"a", "c"} {
		p := &Peers{self: self}
		p.here.Store(new(Engine(&counter{})))
		owner := func(successor string, cut cutOff) error {
			s := ledByA().then(0, router.Mastership{Master: "a", Successor: successor}, "a", "b", "c")
			p.now.Store(&snapshot{ready: true, assignments: *s, cutOff: cut, links: map[string]*connection{"a": {}}})
			_, _, err := p.Owner(somewhere)
			return err
		}
		longAgo := cutOff{"b": time.Unix(0, 0)}
		require.ErrorContains(t, owner("b", longAgo), `cannot call its owner "b"`)
		require.NoError(t, owner("b", nil), "b will soon say that it is the master")
		require.NoError(t, owner("", longAgo), "b is only a replica")
	}
}
