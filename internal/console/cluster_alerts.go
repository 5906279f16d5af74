package console

import (
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

// A disk is slow if its syncs take slowFactor times as long as those of the other nodes, and at least slowSync longer.
const (
	slowFactor = 4
	slowSync   = 2 * time.Millisecond
)

// clusterAlert is an alert in the words of the page. Text goes on where the bold Lead ends.
type clusterAlert struct{ Level, Lead, Text, Detail string }

// The codes of the alerts that the page has its own words for.
const (
	codeLag  = "HIGH_REPLICATION_LAG"
	codeDown = "UNREACHABLE_REPLICA"
)

// about reports whether an alert has a code and is about a member.
func about(a *v1.StoreAlert, code string, m *v1.ReplicaStatus) bool {
	return a.GetCode() == code && a.GetMember() == m.GetId()
}

// Lags reports whether a member is so far behind its master that there is an alert.
func (c *clusterState) Lags(m *v1.ReplicaStatus) bool {
	return slices.ContainsFunc(c.Store.GetAlerts(), func(a *v1.StoreAlert) bool { return about(a, codeLag, m) })
}

// alerts returns those of the store, and the warnings about the nodes.
func (c *clusterState) alerts() (alerts []clusterAlert) {
	for _, a := range c.Store.GetAlerts() {
		said := clusterAlert{Level: a.GetLevel(), Text: sentence(a.GetText())}
		for _, s := range c.Sets {
			if s.GetName() != a.GetReplicaSet() {
				continue
			}
			said.Lead, said.Text = s.GetName()+":", " "+strings.TrimSuffix(a.GetText(), ".")+"."
			for _, m := range s.GetMembers() {
				switch {
				case about(a, codeLag, m):
					said.Lead = m.GetId() + " is " + show.Plural(int64(m.GetLag()), "command") + " behind"
					said.Text = " its master " + s.GetMaster() + "." + c.diskOf(m.GetId()) + " Until it catches up, " + s.GetName() + " tolerates one fewer failure."
				case about(a, codeDown, m) && m.GetError() != "":
					said.Lead, said.Text, said.Detail = m.GetId()+" is not responding", " at "+m.GetAddress()+". It is a member of "+s.GetName()+".", m.GetError()
				}
			}
		}
		alerts = append(alerts, said)
	}
	// The store has an alert for some of them.
	for _, text := range c.Cluster.GetWarnings() {
		if !slices.ContainsFunc(c.Store.GetAlerts(), func(a *v1.StoreAlert) bool { return a.GetText() == text }) {
			alerts = append(alerts, clusterAlert{Level: "yellow", Text: sentence(text)})
		}
	}
	return alerts
}

// diskOf returns a sentence about the disk of a node if that is slow.
func (c *clusterState) diskOf(name string) string {
	for _, n := range c.Cluster.GetNodes() {
		if n.GetName() == name && c.SlowDisk(n) {
			return " Its disk takes " + c.Sync(n) + " for a sync, the others " + millis(c.usualSync(n)) + "."
		}
	}
	return ""
}

// usualSync returns the median of the sync times of all nodes but one, or 0.
func (c *clusterState) usualSync(but *v1.ClusterNode) time.Duration {
	var times []time.Duration
	for _, n := range c.Cluster.GetNodes() {
		if n != but && n.GetSyncTime() != nil {
			times = append(times, n.GetSyncTime().AsDuration())
		}
	}
	if slices.Sort(times); len(times) == 0 {
		return 0
	}
	return times[len(times)/2]
}

// SlowDisk reports whether a node needs much longer for a sync than the others.
func (c *clusterState) SlowDisk(n *v1.ClusterNode) bool {
	own, usual := n.GetSyncTime().AsDuration(), c.usualSync(n)
	return usual > 0 && own > max(slowFactor*usual, usual+slowSync)
}

// Sync returns how long a node needs for a sync.
func (*clusterState) Sync(n *v1.ClusterNode) string {
	if n.GetSyncTime() == nil {
		return "–"
	}
	return millis(n.GetSyncTime().AsDuration())
}

func millis(d time.Duration) string { return fmt.Sprintf("%.1f ms", d.Seconds()*1000) }

// State returns the state of a node in a word or two. Its member tells sooner than the other nodes that it is down.
func (c *clusterState) State(n *v1.ClusterNode) string {
	switch member := n.GetMemberState(); {
	case n.GetState() == "gone" || member == "unreachable":
		return "Down"
	case member == "failed" || member == "damaged":
		return capital(member)
	case c.Lags(&v1.ReplicaStatus{Id: n.GetName()}):
		return "Catching up"
	}
	return capital(n.GetState())
}
