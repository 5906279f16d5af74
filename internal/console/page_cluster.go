package console

import (
	"cmp"
	"context"
	"fmt"
	"html/template"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

// clusterState is the data of the cluster's page.
type clusterState struct {
	Store   *v1.DescribeStoreResponse
	Cluster *v1.DescribeClusterResponse
	// Rebalancing is nil if the rebalancer does not answer, or if there is only one replica set.
	Rebalancing *v1.DescribeRebalancingResponse
	Sets        []setRow
	Alerts      []clusterAlert
	// Scale is the number of buckets for which a square stands.
	Scale int
}

type setRow struct {
	*v1.ReplicaSetStatus
	yard  show.Yard
	scale int
}

// rebalancerTime is how long the page waits for the rebalancer, which takes seconds if a replica set has no master.
const rebalancerTime = time.Second

func clusterPage(r *request) (*view, error) {
	// Each of the calls waits for a member that hangs, so they are made at once.
	c := &clusterState{}
	var asking sync.WaitGroup
	var nodesErr, storeErr error
	asking.Go(func() { c.Cluster, nodesErr = r.cluster.DescribeCluster(r.ctx, &v1.DescribeClusterRequest{}) })
	if c.Store, storeErr = r.cluster.DescribeStore(r.ctx, &v1.DescribeStoreRequest{}); len(c.Store.GetReplicaSets()) > 1 {
		ctx, cancel := context.WithTimeout(r.ctx, rebalancerTime)
		defer cancel()
		c.Rebalancing, _ = r.cluster.DescribeRebalancing(ctx, &v1.DescribeRebalancingRequest{})
	}
	asking.Wait()
	if err := cmp.Or(nodesErr, storeErr); err != nil {
		return nil, err
	}
	c.arrange()
	return page("cluster", "Cluster", c), nil
}

// arrange derives the rest of the state from the responses.
func (c *clusterState) arrange() {
	most := 0
	for _, s := range c.Store.GetReplicaSets() {
		in := func(state string) int { return int(s.GetBuckets()[state]) }
		// A bucket keeps its state while it is copied, which is nearly all of a move. Only the list of moves tells that it leaves.
		movable := in("ACTIVE") + in("READONLY") + in("SENDING")
		leaving := min(max(len(underWay(s)), in("SENDING")), movable)
		yard := show.Yard{Pinned: in("PINNED"), Staying: movable - leaving, Leaving: leaving, Arriving: in("RECEIVING")}
		c.Sets, most = append(c.Sets, setRow{ReplicaSetStatus: s, yard: yard}), max(most, yard.Buckets(), int(s.GetTarget()))
	}
	c.Alerts = c.alerts()
	c.Scale = show.YardScale(most)
	for i := range c.Sets {
		c.Sets[i].scale = c.Scale
	}
}

// underWay returns the moves of the buckets that a replica set has not handed over yet.
func underWay(s *v1.ReplicaSetStatus) []*v1.BucketMove {
	return slices.DeleteFunc(slices.Clone(s.GetMoves()), func(m *v1.BucketMove) bool { return m.GetPhase() == "commit" })
}

// Heading is the verdict of the page.
func (c *clusterState) Heading() string {
	lost, problems := int64(c.Store.GetUnreachable()+c.Store.GetUnknown()), int64(len(c.Store.GetAlerts())+len(c.Cluster.GetWarnings()))
	var leaderless []string
	var down, behind int
	for _, s := range c.Sets {
		if s.GetMaster() == "" && s.GetBootstrapped() {
			leaderless = append(leaderless, s.GetName())
		}
		for _, m := range s.GetMembers() {
			if m.GetState() == "unreachable" {
				down++
			} else if c.Lags(m) {
				behind++
			}
		}
	}
	// Nothing may sound reassuring while there is a red alert.
	served := c.Store.GetLevel() != "red" && c.Store.GetReadWrite() == c.Store.GetBucketCount()
	switch {
	case lost > 0 && c.Store.GetLevel() == "red":
		return show.Count(lost) + " of " + show.Plural(int64(c.Store.GetBucketCount()), "bucket") + " unreachable"
	case len(leaderless) > 0:
		return listed(leaderless) + verb(len(leaderless), " has", " have") + " no master"
	case down > 0 && served:
		return number(down, "member is", "members are") + " down, all buckets are in service"
	case behind > 0 && served:
		return number(behind, "replica is", "replicas are") + " behind, all buckets are in service"
	case problems == 1:
		return "One issue needs attention"
	case problems > 1:
		return show.Count(problems) + " issues need attention"
	}
	return "Cluster"
}

func verb(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// number begins a heading: "One member is", "2 members are".
func number(n int, one, many string) string {
	return verb(n, "One "+one, show.Count(int64(n))+" "+many)
}

// Receivers names the replica sets to which the rebalancer or an operator is moving buckets, if any.
func (c *clusterState) Receivers() string {
	var names []string
	for _, s := range c.Sets {
		if s.yard.Arriving > 0 || c.Rebalancing.GetPhase() == "moving" && s.Owned() < int(s.GetTarget()) {
			names = append(names, s.GetName())
		}
	}
	return listed(names)
}

// AllRoles reports whether every node that is there has every role.
func (c *clusterState) AllRoles() bool {
	return len(c.Cluster.GetNodes()) == 1 || !slices.ContainsFunc(c.Cluster.GetNodes(), func(n *v1.ClusterNode) bool { return n.GetState() != "gone" && len(n.GetRoles()) < 3 })
}

// Events returns the latest events, or all of them.
func (c *clusterState) Events(all bool) []*v1.ClusterEvent {
	events := c.Cluster.GetEvents()
	if all {
		return events
	}
	return events[:min(len(events), fewEvents)]
}

// Owned returns the number of buckets that it serves.
func (s setRow) Owned() int { return s.yard.Buckets() - s.yard.Arriving }

// Yard draws its buckets.
func (s setRow) Yard() template.HTML {
	share, label := -1, fmt.Sprintf("%s has %d buckets", s.GetName(), s.Owned())
	if s.Target != nil {
		share = int(s.GetTarget())
		label += fmt.Sprintf(", its share is %d", share)
	}
	return s.yard.Draw(label, s.scale, share)
}

// Size returns about how much its rows take on disk.
func (s setRow) Size() string {
	if mib := s.GetStateBytes() >> 20; mib == 0 {
		return "< 1 MiB"
	} else if mib < 10<<10 {
		return show.Count(mib) + " MiB"
	}
	return show.Count(s.GetStateBytes()>>30) + " GiB"
}

// Doing says what happens to it, if anything.
func (s setRow) Doing() string {
	var said []string
	switch {
	case !s.GetBootstrapped() && slices.ContainsFunc(s.GetMembers(), func(m *v1.ReplicaStatus) bool { return m.GetError() == "" }):
		said = append(said, "It is not part of the store.")
	case s.GetMaster() == "":
		said = append(said, "No master is responding, so its buckets cannot be written.")
	case s.GetLocked():
		said = append(said, "It is locked, so it neither sends nor receives buckets.")
	}
	to := map[string][]uint32{}
	for _, m := range s.GetMoves() {
		to[m.GetDestination()] = append(to[m.GetDestination()], m.GetBucket())
	}
	for _, name := range slices.Sorted(maps.Keys(to)) {
		// Moves are ordered by bucket.
		buckets, span := to[name], ""
		if first, last := int64(buckets[0]), int64(buckets[len(buckets)-1]); last > first && last-first+1 == int64(len(buckets)) {
			span = ", " + show.Count(first) + " to " + show.Count(last)
		}
		said = append(said, "Sends "+show.Plural(int64(len(buckets)), "bucket")+" to "+name+span+".")
	}
	if s.yard.Arriving > 0 {
		said = append(said, "Receives "+show.Plural(int64(s.yard.Arriving), "bucket")+".")
	}
	return strings.Join(said, " ")
}

// Level returns the level of a member.
func (c *clusterState) Level(m *v1.ReplicaStatus) string {
	switch m.GetState() {
	case "master", "replica":
		if m.GetWarning() == "" && !c.Lags(m) {
			return "green"
		}
		return "yellow"
	case "starting", "none":
		return "yellow"
	}
	return "red"
}

func askRebalancing(r *request) (*question, error) {
	q := &question{Title: "Stop rebalancing?", Button: "Stop rebalancing", Back: r.URL("cluster"),
		Text: "No more buckets are moved between replica sets until rebalancing is started again."}
	if r.Query.Has("on") {
		q.Title, q.Button, q.Text = "Start rebalancing?", "Start rebalancing", "Buckets are moved until each replica set has its share."
	}
	return q, r.need("admin")
}

func setRebalancing(r *request) (*view, error) {
	resp, err := r.cluster.SetRebalancing(r.ctx, &v1.SetRebalancingRequest{On: r.Query.Has("on")})
	if err != nil {
		return nil, err
	}
	notice := "Rebalancing is off."
	if r.Query.Has("on") {
		notice = "Rebalancing is on."
	}
	if untold := resp.GetUntold(); len(untold) > 0 {
		notice += " " + strings.Join(untold, ", ") + " did not respond and will be updated later."
	}
	return r.done(r.URL("cluster"), "%s", notice), nil
}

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
