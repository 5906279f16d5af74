package membership

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestStatic_list_is_seen_at_once_and_must_fit(t *testing.T) {
	self := Node{Name: "b", Roles: Matching, BucketCount: 16}
	m, err := Static(self, []Node{{Name: "a", Roles: Matching | Storage}, self})
	require.NoError(t, err)
	defer func() { require.NoError(t, m.Close()) }()
	require.Equal(t, []string{"a", "b"}, names(m.View().Nodes()))
	require.Equal(t, []string{"a"}, names(m.View().Active(Storage)))
	require.Empty(t, m.View().Active(Frontend))
	require.True(t, isClosed(m.Joined()))
	require.Empty(t, m.Address())
	_, ok := m.View().Node("c")
	require.False(t, ok)

	for _, bad := range []Node{{}, {Name: "b", Roles: Storage}, {Name: "x", ClusterID: "other"}, {Name: "x", BucketCount: 8},
		{Name: strings.Repeat("x", MaxName+1)}, {Name: "x\xff"}, {Name: "x", Roles: 1 << 7}, {Name: "x", Stop: -1}} {
		_, err := Static(self, []Node{bad})
		require.Error(t, err, "%+v", bad)
	}
}

func TestSubscription_hears_only_of_its_role(t *testing.T) {
	m, err := Static(Node{Name: "a", Roles: Matching}, nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, m.Close()) }()
	matching, storage, entries := m.Subscribe(Matching), m.Subscribe(Storage), m.SubscribeEntries()
	for _, s := range []*Subscription{matching, storage, entries} {
		require.True(t, isClosed(s.C()), "there is something to look at, at first")
		require.False(t, isClosed(s.C()))
	}
	require.NoError(t, m.Update(t.Context(), func(n *Node) { n.PublicAddress = "a:1" }))
	require.True(t, isClosed(matching.C()))
	require.False(t, isClosed(storage.C()))
	require.False(t, isClosed(entries.C()))
	require.NoError(t, m.Publish("k", []byte("v"), 1))
	require.True(t, isClosed(entries.C()))
	require.NoError(t, m.Publish("k", []byte("v"), 1))
	require.False(t, isClosed(entries.C()), "that is no news")
	require.False(t, isClosed(matching.C()))
	matching.Close()
	require.NoError(t, m.Leave(t.Context()))
	require.False(t, isClosed(matching.C()), "closed")
	require.Empty(t, m.View().Nodes())
	require.Error(t, m.Update(t.Context(), func(n *Node) { n.Name = "b" }))
}

func TestNode_acts_between_its_start_and_its_stop(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		now := time.Now().Unix()
		m, err := Static(Node{Name: "a", Roles: Matching}, []Node{{Name: "b", Roles: Matching, Start: now + 100, Stop: now + 200}})
		require.NoError(t, err)
		sub := m.Subscribe(Matching)
		<-sub.C()
		require.Equal(t, []string{"a"}, names(m.View().Active(Matching)))
		<-sub.C()
		require.Equal(t, now+100, time.Now().Unix())
		require.Equal(t, []string{"a", "b"}, names(m.View().Active(Matching)))
		require.Equal(t, []string{"a", "b"}, names(m.View().Nodes()))
		<-sub.C()
		require.Equal(t, now+200, time.Now().Unix())
		require.Equal(t, []string{"a"}, names(m.View().Active(Matching)))

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, m.Drain(ctx, time.Now().Add(time.Hour)), context.DeadlineExceeded)
		require.NoError(t, m.Close())
	})
}

func TestMeta_holds_the_longest_node_and_reads_back_the_same(t *testing.T) {
	name := strings.Repeat("n", MaxName)
	n := Node{
		Name: name, ClusterID: strings.Repeat("c", MaxClusterID), BucketCount: 1<<32 - 1, SplitFrom: 1<<32 - 1, Roles: Frontend | Matching | Storage,
		PublicAddress: strings.Repeat("p", MaxAddress), InternalAddress: strings.Repeat("i", MaxAddress),
		ReplicaSet: name, Member: name, Zone: name, Start: 1 << 36, Stop: 1 << 37,
		Spread: Spread{true, 1024, 1024, 1 << 33, 1 << 33},
	}
	n.Levels = Levels{Max: 3, Current: 2, Stored: 2}
	require.NoError(t, n.check())
	meta := n.appendMeta(nil)
	require.LessOrEqual(t, len(meta), 512, "what gossip carries for a node")
	got, err := nodeOf(name, meta)
	require.NoError(t, err)
	require.Equal(t, n, got)
	got, err = nodeOf(name, append(meta, "of a later version"...))
	require.NoError(t, err)
	require.Equal(t, n, got)
	n.Levels = Levels{}
	withoutLevels := n.appendMeta(nil)
	n.Spread = Spread{}
	earlier := n.appendMeta(nil)
	got, err = nodeOf(name, earlier)
	require.NoError(t, err, "a node of an earlier version")
	require.Equal(t, n, got)
	for i := range meta {
		if i != len(earlier) && i != len(withoutLevels) {
			_, err := nodeOf(name, meta[:i])
			require.Error(t, err, "cut at %d", i)
		}
	}
}

func FuzzMessages_from_others_do_no_harm(f *testing.F) {
	f.Add(Node{Name: "a", ClusterID: "c", Zone: "z"}.appendMeta(nil))
	f.Add(appendEntries(nil, "c", Entry{"k", []byte("v"), 1, "a"}, Entry{"l", nil, 2, "b"}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if n, err := nodeOf("a", b); err == nil {
			again, err := nodeOf("a", n.appendMeta(nil))
			require.NoError(t, err)
			require.Equal(t, n, again)
		}
		if list, err := readEntries(b, "c"); err == nil {
			again, err := readEntries(appendEntries(nil, "c", list...), "c")
			require.NoError(t, err)
			require.Equal(t, list, again)
		}
	})
}

func TestEntries_end_the_same_in_whatever_order_they_come(t *testing.T) {
	list := []Entry{
		{"k", []byte("1"), 1, "z"}, {"k", []byte("2"), 2, "a"}, {"k", []byte("3"), 2, "b"}, {"k", []byte("4"), 2, "b"}, {"k", nil, 2, "b"},
	}
	for shift := range list {
		have := metadata{}
		for i := range list {
			_, err := have.merge(list[(i+shift)%len(list)])
			require.NoError(t, err)
		}
		require.Equal(t, list[3], have["k"])
	}
}

func TestEntries_are_bounded(t *testing.T) {
	have := metadata{}
	for _, f := range []Entry{{"", nil, 1, "a"}, {strings.Repeat("k", MaxEntryKey+1), nil, 1, "a"}, {"k", make([]byte, MaxEntryValue+1), 1, "a"}, {"k", nil, 1, ""}} {
		_, err := have.merge(f)
		require.Error(t, err)
	}
	for i := range MaxEntries {
		_, err := have.merge(Entry{Key: string(rune(0x1000 + i)), Node: "a"})
		require.NoError(t, err)
	}
	_, err := have.merge(Entry{Key: "one more", Node: "a"})
	require.ErrorContains(t, err, "limit")
	fresh, err := have.merge(Entry{Key: string(rune(0x1000)), Node: "a", Version: 1})
	require.NoError(t, err)
	require.True(t, fresh, "those that are there can still change")
	_, err = readEntries(appendEntries(nil, "other", Entry{"k", nil, 1, "a"}), "c")
	require.ErrorContains(t, err, "other")
}
