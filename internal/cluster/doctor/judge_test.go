package doctor

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var now = time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)

func healthy() Facts {
	f := Facts{Now: now, Level: 3, Sets: []Set{{"s1", 1, 50}, {"s2", 1, 25}, {"s3", 1, 25}}}
	for _, name := range []string{"n1", "n2"} {
		f.Members = append(f.Members, Member{Name: name, Version: "v1", MaxLevel: 3, SyncTime: time.Millisecond, Asked: now, Answered: now, Node: &Node{
			Elected: []time.Time{now},
			Time:    now, Durability: "fsync", Exposed: true, Disk: &Disk{Bytes: 100 << 30, FreeBytes: 50 << 30},
			Files: Usage{100, 1 << 20}, Memory: Usage{1 << 30, 4 << 30}, MemoryBudget: 2 << 30,
			Credentials:  []Credential{{Kind: APIKey, ID: "k", Name: "app", Created: now, Expires: now.Add(time.Hour)}},
			Certificates: []Certificate{{Setting: "tls", Name: name, RenewAt: now.Add(time.Hour), Expires: now.Add(48 * time.Hour)}},
		}})
	}
	f.Members[0].Node.LastBackup = new(now.Add(-25 * time.Hour).Unix())
	return f
}

func problems(f Facts) []Finding {
	return slices.DeleteFunc(Judge(f), func(f Finding) bool { return f.Level == OK })
}

func TestJudge_passesEveryCheckOfAHealthyCluster(t *testing.T) {
	findings := Judge(healthy())
	require.Len(t, findings, len(checks))
	require.Equal(t, OK, Worst(findings))
}

func TestJudge_findsEachProblemAndNoOther(t *testing.T) {
	for _, c := range []struct {
		level       Level
		check, node string
		fact        string
		change      func(*Facts, *Member, *Node)
	}{
		{Error, "nodes", "", "refused", func(f *Facts, _ *Member, _ *Node) { *f = Facts{Unreachable: "refused"} }},
		{Error, "nodes", "n2", "lost contact", func(_ *Facts, m *Member, _ *Node) { *m = Member{Name: "n2", Gone: true} }},
		{Warning, "nodes", "n2", "not checked: timeout", func(_ *Facts, m *Member, _ *Node) { m.Node, m.Error = nil, "timeout" }},
		{Error, "nodes", "n2", "not ready: no master", func(f *Facts, _ *Member, n *Node) { n.NotReady, f.Level = "no master", 2 }},
		{Error, "nodes", "n2", "at 127.0.1.1:7482", func(_ *Facts, _ *Member, n *Node) { n.LoopbackGossip = "127.0.1.1:7482" }},
		{Error, "store", "", "no store yet", func(f *Facts, _ *Member, _ *Node) {
			f.NoStore = true
			f.Level = 2
			f.Members[0].Node.LastBackup = nil
		}},
		{Error, "store", "", "timeout", func(f *Facts, _ *Member, _ *Node) { f.StoreError = "timeout" }},
		{Error, "store", "", "replica set s1: 100% gone", func(f *Facts, _ *Member, _ *Node) { f.Alerts = []Alert{{ReplicaSet: "s1", Text: "100% gone"}} }},
		{Warning, "store", "n2", "lags", func(f *Facts, _ *Member, _ *Node) { f.Alerts = []Alert{{Mild: true, Member: "n2", Text: "lags"}} }},
		{Warning, "elections", "", "at least 5 times", func(_ *Facts, _ *Member, n *Node) { n.Elected = slices.Repeat(n.Elected, 4) }},
		{Warning, "sync", "n2", "takes 80ms", func(_ *Facts, m *Member, _ *Node) { m.SyncTime = 80 * time.Millisecond }},
		{Error, "sync", "n2", "waiting for the disk for 9s", func(_ *Facts, _ *Member, n *Node) { n.Disk.WaitingSeconds, n.Disk.Stalls = 9, 1 }},
		{Warning, "sync", "n2", "stalled 2 times", func(_ *Facts, _ *Member, n *Node) { n.Disk.Stalls = 2 }},
		{Warning, "sync", "n2", "power failure", func(_ *Facts, _ *Member, n *Node) { n.Durability = "interval" }},
		{Warning, "sync", "n2", "loses all", func(_ *Facts, _ *Member, n *Node) { n.Durability, n.Disk = "memory", nil }},
		{Warning, "disk", "n2", "only 10.0 GiB of 100.0 GiB", func(_ *Facts, _ *Member, n *Node) { n.Disk.FreeBytes = 10 << 30 }},
		{Warning, "disk", "n2", "removed history early", func(_ *Facts, _ *Member, n *Node) { n.HistoryEvicted = now.Add(-time.Minute) }},
		{Error, "disk", "n2", "full, with 5 MiB", func(_ *Facts, _ *Member, n *Node) { n.Disk.FreeBytes, n.Disk.Full = 5<<20, true }},
		{Warning, "clock", "n2", "1m0s behind the cluster's", func(_ *Facts, _ *Member, n *Node) { n.ClockAheadSeconds, n.Time = -60, now.Add(-time.Minute) }},
		{Warning, "clock", "", "1m0s ahead of this machine's", func(f *Facts, _ *Member, n *Node) {
			n.Time, f.Members[0].Node.Time = now.Add(time.Minute), now.Add(time.Minute)
		}},
		{Warning, "files", "n2", "only 1,024 files", func(_ *Facts, _ *Member, n *Node) { n.Files.Limit = 1024 }},
		{Warning, "files", "n2", "uses 1,000,000 of", func(_ *Facts, _ *Member, n *Node) { n.Files.Used = 1e6 }},
		{Warning, "memory", "n2", "uses 3.9 GiB of 4.0 GiB", func(_ *Facts, _ *Member, n *Node) { n.Memory.Used = 4000 << 20 }},
		{Warning, "memory", "n2", "allow 8.0 GiB", func(_ *Facts, _ *Member, n *Node) { n.MemoryBudget = 8 << 30 }},
		{Warning, "security", "n2", "full access", func(_ *Facts, _ *Member, n *Node) { n.Anonymous = true }},
		{Warning, "security", "n2", "without TLS", func(_ *Facts, _ *Member, n *Node) { n.Plaintext = true }},
		{Warning, "security", "n2", "cluster ports", func(_ *Facts, _ *Member, n *Node) { n.InsecurePeers = true }},
		{Warning, "certificates", "n2", "expires in 2d00h", func(_ *Facts, _ *Member, n *Node) { n.Certificates[0].RenewAt = now.Add(-1) }},
		{Error, "certificates", "n2", "expired 1h00m ago", func(_ *Facts, _ *Member, n *Node) { n.Certificates[0].Expires = now.Add(-time.Hour) }},
		{Warning, "load", "", "s2 serves 81%", func(f *Facts, _ *Member, _ *Node) { f.Sets = []Set{{"s1", 1, 19}, {"s2", 1, 81}, {"s3", 1, 0}} }},
		{Warning, "load", "", "its share is 20%", func(f *Facts, _ *Member, _ *Node) { f.Sets[0].Weight = 0.5 }},
		{Warning, "versions", "", "v1 on n1; v2 on n2", func(_ *Facts, m *Member, _ *Node) { m.Version = "v2" }},
		{Warning, "versions", "", "level is 2", func(f *Facts, _ *Member, _ *Node) { f.Level = 2 }},
		{Warning, "backup", "", "never", func(f *Facts, _ *Member, _ *Node) { *f.Members[0].Node.LastBackup = 0 }},
		{Warning, "backup", "", "27h00m old", func(f *Facts, _ *Member, _ *Node) { *f.Members[0].Node.LastBackup -= 7200 }},
		{Warning, "backup", "", "backup B has not been restored", func(f *Facts, _ *Member, _ *Node) { f.Members[0].Node.Unrestored = "B" }},
		{Warning, "backup", "", "payloads of all kept tasks", func(_ *Facts, _ *Member, n *Node) { n.HistoryMissing = true }},
		{Warning, "backup", "", "no node knows", func(f *Facts, _ *Member, _ *Node) { f.Members[0].Node.LastBackup = nil }},
	} {
		t.Run(c.check+" "+c.fact, func(t *testing.T) {
			f := healthy()
			c.change(&f, &f.Members[1], f.Members[1].Node)
			found := problems(f)
			require.Len(t, found, 1)
			require.Equal(t, []any{c.level, c.check, c.node}, []any{found[0].Level, found[0].Check, found[0].Node})
			require.Contains(t, found[0].Fact, c.fact)
			require.NotEmpty(t, found[0].Advice)
			require.Equal(t, c.level, Worst(Judge(f)))
		})
	}
}

func TestJudge_raisesNoFalseAlarms(t *testing.T) {
	for name, change := range map[string]func(*Member){
		"a slow answer":         func(m *Member) { m.Node.Time, m.Answered = now.Add(9*time.Second), now.Add(10*time.Second) },
		"a tenth of a big disk": func(m *Member) { m.Node.Disk = &Disk{Bytes: 10 << 40, FreeBytes: 1 << 40} },
		"old elections":         func(m *Member) { m.Node.Elected = slices.Repeat([]time.Time{now.Add(-time.Hour)}, 8) },
		"elections of two sets": func(m *Member) {
			m.ReplicaSet = m.Name
			m.Node.Elected = slices.Repeat(m.Node.Elected, 4)
		},
		"unknown figures":       func(m *Member) { m.SyncTime, m.Node.Disk, m.Node.Files, m.Node.Memory = 0, &Disk{}, Usage{}, Usage{} },
		"a node that is behind": func(m *Member) { m.Node.LastBackup = cmp.Or(m.Node.LastBackup, new(int64(0))) },
		"loopback":              func(m *Member) { m.Node.Exposed, m.Node.Anonymous, m.Node.Plaintext = false, true, true },
	} {
		f := healthy()
		change(&f.Members[0])
		change(&f.Members[1])
		require.Empty(t, problems(f), name)
	}
}

func TestJudge_acceptsAnUnevenLoadThatIsLowOrIntended(t *testing.T) {
	for name, sets := range map[string][]Set{
		"low":      {{"s1", 1, 9}, {"s2", 1, 0}},
		"weighted": {{"s1", 9, 900}, {"s2", 1, 100}},
		"draining": {{"s1", 0, 900}, {"s2", 1, 100}},
	} {
		f := healthy()
		f.Sets = sets
		require.Empty(t, problems(f), name)
	}
}
