package admin

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

func TestJournal_tellsWhoWentAndCameBack(t *testing.T) {
	var j journal
	start := time.Unix(1_000_000, 0)
	a, b, c := membership.Node{Name: "a"}, membership.Node{Name: "b"}, membership.Node{Name: "c"}
	j.see([]membership.Node{a, b, c, {Name: "d", Stop: 1}}, start)
	j.see([]membership.Node{a, b, c}, start.Add(time.Minute))
	j.see([]membership.Node{a, b}, start.Add(2*time.Minute))
	j.see([]membership.Node{a, b, c}, start.Add(5*time.Minute))
	member := func(id string, uptime time.Duration, elected ...time.Duration) router.MemberInfo {
		return router.MemberInfo{Member: router.Member{ID: id}, Uptime: uptime, Elected: elected}
	}
	info := router.Info{ReplicaSets: []router.ReplicaSetInfo{{Name: "s1", Members: []router.MemberInfo{
		member("a", time.Hour-time.Second, 30*time.Minute), member("b", time.Hour), member("c", 55*time.Minute+time.Second),
	}}}}
	var texts []string
	for _, e := range j.list(info, start.Add(time.Hour)) {
		texts = append(texts, e.GetText())
	}
	require.Equal(t, []string{"a became master of s1", "c came back after 3m0s", "c stopped answering", "d was stopped", "a and b started"}, texts)

	for range 2 * keptEvents {
		j.changed("something")
	}
	require.Len(t, j.events, keptEvents)
	require.Len(t, j.list(info, start.Add(time.Hour)), keptEvents)
}
