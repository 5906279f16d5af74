package console

import (
	"fmt"
	"html/template"
	"maps"
	"slices"
	"strings"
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
	// Scale is the number of buckets for which a square stands.
	Scale int
	now   time.Time
}

type setRow struct {
	*v1.ReplicaSetStatus
	yard  show.Yard
	scale int
}

func clusterPage(r *request) (*view, error) {
	c := &clusterState{now: r.Now}
	var err error
	if c.Cluster, err = r.cluster.DescribeCluster(r.ctx, &v1.DescribeClusterRequest{}); err != nil {
		return nil, err
	}
	if c.Store, err = r.cluster.DescribeStore(r.ctx, &v1.DescribeStoreRequest{}); err != nil {
		return nil, err
	}
	if len(c.Store.GetReplicaSets()) > 1 {
		c.Rebalancing, _ = r.cluster.DescribeRebalancing(r.ctx, &v1.DescribeRebalancingRequest{})
	}
	most := 0
	for _, s := range c.Store.GetReplicaSets() {
		in := func(state string) int { return int(s.GetBuckets()[state]) }
		yard := show.Yard{Pinned: in("PINNED"), Staying: in("ACTIVE"), Leaving: in("READONLY") + in("SENDING"), Arriving: in("RECEIVING")}
		c.Sets, most = append(c.Sets, setRow{ReplicaSetStatus: s, yard: yard}), max(most, yard.Buckets(), int(s.GetTarget()))
	}
	c.Scale = show.YardScale(most)
	for i := range c.Sets {
		c.Sets[i].scale = c.Scale
	}
	return page("cluster", "Cluster", c), nil
}

// Heading is the verdict of the page.
func (c *clusterState) Heading() string {
	lost, problems := int64(c.Store.GetUnreachable()+c.Store.GetUnknown()), int64(len(c.Store.GetAlerts())+len(c.Cluster.GetWarnings()))
	switch {
	case lost > 0:
		return show.Count(lost) + " of " + show.Plural(int64(c.Store.GetBucketCount()), "bucket") + " out of reach"
	case problems == 1:
		return "One thing needs a look"
	case problems > 1:
		return show.Count(problems) + " things need a look"
	}
	return "Cluster"
}

// Up returns for how long a node has been running.
func (c *clusterState) Up(n *v1.ClusterNode) string {
	if n.GetStart() == nil || n.GetState() == "gone" {
		return "–"
	}
	return show.Duration(c.now.Sub(n.GetStart().AsTime()).Truncate(time.Second))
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
	if mib := s.GetStateBytes() >> 20; mib < 10<<10 {
		return show.Count(mib) + " MiB"
	}
	return show.Count(s.GetStateBytes()>>30) + " GiB"
}

// Doing says what happens to it, if anything.
func (s setRow) Doing() string {
	var said []string
	switch {
	case s.GetMaster() == "":
		said = append(said, "No master answers.")
	case !s.GetBootstrapped():
		said = append(said, "It is not part of the store.")
	case s.GetLocked():
		said = append(said, "It is locked, so it neither sends nor receives buckets.")
	}
	to := map[string]int64{}
	for _, m := range s.GetMoves() {
		to[m.GetDestination()]++
	}
	for _, name := range slices.Sorted(maps.Keys(to)) {
		said = append(said, "Sends "+show.Plural(to[name], "bucket")+" to "+name+".")
	}
	if s.yard.Arriving > 0 {
		said = append(said, "Receives "+show.Plural(int64(s.yard.Arriving), "bucket")+".")
	}
	return strings.Join(said, " ")
}

// Level returns the level of one of its members.
func (setRow) Level(m *v1.ReplicaStatus) string {
	switch m.GetState() {
	case "master", "replica":
		if m.GetWarning() == "" {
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
		Text: "No further buckets are moved to even out the replica sets, until somebody starts it again."}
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
		notice += " " + strings.Join(untold, ", ") + " did not answer, and will follow later."
	}
	return r.done(r.URL("cluster"), "%s", notice), nil
}
