package doctor

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// maxBackupAge leaves a nightly backup two hours to vary. The alert SwitchyardBackupOld has the same limit.
const maxBackupAge = 26 * time.Hour

// These are the limits of the alert SwitchyardNodeRestarting. An upgrade, a rollback, another upgrade and a rolling restart
// stay below them.
const (
	manyRestarts = 5
	lastRestart  = 3 * time.Minute
	// RestartPeriod is how far Member.Restarts goes back.
	RestartPeriod = 10 * time.Minute
)

func judgeNodes(r *report, f Facts) string {
	for _, m := range f.Members {
		if n := len(m.Restarts); n >= manyRestarts && m.Restarts[n-1] <= lastRestart {
			r.add(Error, m.Name, "read the end of each run in its log, and look for a lack of memory",
				"it has restarted at least %d times in %.0f minutes", n, RestartPeriod.Minutes()).is(NodeRestarting)
		}
		switch {
		case m.Gone:
			r.add(Error, m.Name, `read the end of its log and start it, or see "When a node is lost" in docs/recovery.md`, "the cluster has lost contact with it").is(NodeUnreachable)
		case m.Node == nil:
			r.add(Warning, m.Name, "run switchyard doctor on its machine", "it is in the cluster, but was not checked: %s", m.Error)
		case m.Node.LoopbackGossip != "":
			r.add(Error, m.Name, "remove its name from the loopback line of its /etc/hosts, or set cluster.gossip_advertise to its IP address; then restart it",
				"it tells other nodes to reach it at %s", m.Node.LoopbackGossip)
		case m.Node.AwaitsRestore:
			r.add(Warning, m.Name, "run switchyard restore; see docs/restore.md", "it refuses clients until a backup is restored")
		case m.Node.NotReady != "":
			r.add(Error, m.Name, "do what it says, or read its log; a node that has just started may only need time", "it is not ready: %s", m.Node.NotReady).
				is(NodeNotReady).secondaryIf(f.LacksMaster())
		}
	}
	return when(true, "%s ready", text.Counted(len(f.Members), "node is", "nodes are"))
}

func judgeVersions(r *report, f Facts) string {
	byVersion := map[string][]string{}
	var supported []uint32
	for _, m := range f.Members {
		if !m.Gone {
			version := cmp.Or(m.Version, "an unknown version")
			byVersion[version] = append(byVersion[version], m.Name)
			supported = append(supported, m.MaxLevel)
		}
	}
	if len(supported) == 0 {
		return ""
	}
	versions := slices.Sorted(maps.Keys(byVersion))
	if len(versions) > 1 {
		var groups []string
		for _, v := range versions {
			groups = append(groups, v+" on "+strings.Join(byVersion[v], ", "))
		}
		r.add(Warning, "", "upgrade the other nodes; see docs/upgrading.md", "the nodes differ: %s", strings.Join(groups, "; "))
	} else if f.NoStore {
		return "version " + versions[0]
	} else if newest := slices.Min(supported); f.Level < newest && !slices.ContainsFunc(f.Members, Member.troubled) {
		r.add(Warning, "", "once you no longer need to go back, run "+feature.FinishCommand, "the feature level is %d, but all running nodes support %d", f.Level, newest)
	}
	return when(true, "version %s, feature level %d", versions[0], f.Level)
}

// troubled reports whether a node is in no state for an upgrade.
func (m Member) troubled() bool { return m.Gone || m.Node != nil && m.Node.NotReady != "" }

func judgeBackup(r *report, f Facts) string {
	if f.NoStore {
		return ""
	}
	last := int64(-1)
	unrestored := ""
	for _, m := range f.answered() {
		if m.Node.AwaitsRestore {
			return "" // There is nothing to back up yet.
		}
		if at := m.Node.LastBackup; at != nil && *at > last {
			last, unrestored = *at, m.Node.Unrestored // A node may not have heard of the newest one yet.
		}
	}
	if slices.ContainsFunc(f.answered(), func(m Member) bool { return m.Node.HistoryMissing }) {
		r.add(Warning, "", "if switchyard restore is not running, run it again; see docs/restore.md",
			"a restore has not brought back the payloads of all kept tasks yet").is(RestoreUnfinished)
	}
	if unrestored != "" {
		r.add(Warning, "", "restore it (see docs/restore.md), or prune that store's backups and make a new one",
			"this store has replaced another, whose backup %s has not been restored", unrestored)
	}
	age := max(f.Now.Sub(time.Unix(last, 0)), 0)
	switch {
	case last < 0 && f.Level < uint32(feature.ExtensibleRows):
		r.add(Warning, "", "run switchyard backup list", "until the upgrade is finished, a node forgets the last backup when it restarts")
	case last < 0:
		r.add(Warning, "", "run switchyard backup list", "no node knows the time of the last backup")
	case last == 0:
		r.add(Warning, "", "run switchyard backup create, and schedule it; see docs/backups.md", "there has never been a backup").is(NoBackup)
	case age > maxBackupAge:
		r.add(Warning, "", "read the log of the job that makes them, such as journalctl -u switchyard-backup", "the last backup is %s old", text.Age(age)).is(BackupOld)
	}
	return when(true, "the last backup is %s old", text.Age(age))
}

func judgeSecurity(r *report, f Facts) string {
	exposed := false
	for _, m := range f.answered() {
		n := m.Node
		exposed = exposed || n.Exposed
		if n.Exposed && n.Anonymous {
			r.add(Warning, m.Name, "run switchyard access bootstrap", "anyone who reaches it has full access")
		}
		if n.Exposed && n.Plaintext {
			r.add(Warning, m.Name, "set tls.cert and tls.key, unless a proxy or the network encrypts the traffic", "clients connect without TLS")
		}
		if n.InsecurePeers {
			r.add(Warning, m.Name, "set cluster.tls and cluster.secret", "anyone who reaches its cluster ports can read and change all data")
		}
	}
	if exposed {
		return "clients need TLS and credentials"
	}
	return when(len(f.answered()) > 0, "only the local machine can connect")
}

func judgeCertificates(r *report, f Facts) string {
	const advice = "replace its files, which needs no restart; switchyard cluster renew does so for a cluster from cluster init"
	var first time.Time
	for _, m := range f.answered() {
		for _, c := range m.Node.Certificates {
			if first.IsZero() || c.Expires.Before(first) {
				first = c.Expires
			}
			if left := c.Expires.Sub(f.Now); left <= 0 {
				r.add(Error, m.Name, advice, "%s: the certificate of %q expired %s ago, so new connections fail", c.Setting, c.Name, text.Age(-left)).
					is(CertificateExpired).about(c.Setting)
			} else if f.Now.After(c.RenewAt) {
				r.add(Warning, m.Name, advice, "%s: the certificate of %q expires in %s", c.Setting, c.Name, text.Age(left)).is(CertificateExpiring).about(c.Setting)
			}
		}
	}
	return when(!first.IsZero(), "the first one expires on %s", first.UTC().Format(time.DateOnly))
}
