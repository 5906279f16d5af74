package console

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

// outage says why a part of the store is unreachable.
type outage struct {
	// Advice has an item for each replica set that lacks a master because members are away.
	Advice []advice
	// Alerts are the worst that no advice is about.
	Alerts []*v1.StoreAlert
	// Cluster is the address of the cluster's page.
	Cluster string
}

type advice struct{ Do, Why string }

// Outage returns what is wrong with a store, for the template "outage", or nil if it has no alerts.
func (r *request) Outage(store *v1.DescribeStoreResponse) *outage {
	if len(store.GetAlerts()) == 0 {
		return nil
	}
	o, advised := &outage{Cluster: r.URL("cluster")}, map[string]bool{}
	for _, set := range store.GetReplicaSets() {
		if a, ok := adviceFor(set); ok {
			o.Advice, advised[set.GetName()] = append(o.Advice, a), true
		}
	}
	o.Alerts = slices.DeleteFunc(slices.Clone(store.GetAlerts()), func(a *v1.StoreAlert) bool {
		return a.GetLevel() != store.GetLevel() || advised[a.GetReplicaSet()]
	})
	return o
}

// adviceFor says which nodes to start, if a replica set has no master and too few of its members answer to elect one.
func adviceFor(set *v1.ReplicaSetStatus) (advice, bool) {
	var away []string
	all := 0
	for _, m := range set.GetMembers() {
		// Without a master, it is often unknown who has a vote. Nearly always, every member does.
		if m.Voter != nil && !m.GetVoter() {
			continue
		}
		if all++; m.GetState() == "unreachable" {
			away = append(away, m.GetId())
		}
	}
	majority := all/2 + 1
	missing := majority - (all - len(away))
	if set.GetMaster() != "" || set.GetShared() && len(away) < all || len(away) == 0 || missing <= 0 {
		return advice{}, false
	}
	list := func(last string) string {
		if len(away) == 1 {
			return away[0]
		}
		return strings.Join(away[:len(away)-1], ", ") + " " + last + " " + away[len(away)-1]
	}
	var which string
	switch missing {
	case len(away):
		which = list("and")
	case 1:
		which = list("or")
	default:
		which = word(missing) + " of " + list("and")
	}
	a := advice{Do: "Start " + which + " again.", Why: "Replica set " + set.GetName() + " has no master, because "}
	switch all {
	case 1:
		a.Why += "its only member cannot be reached."
	case 2:
		a.Why += "it takes both of its members to elect one."
	default:
		a.Why += fmt.Sprintf("it takes %s of its %s members to elect one, and %s cannot be reached.", word(majority), word(all), list("and"))
	}
	return a, true
}

// shareUnreached says in words how many of a store's buckets are unreachable, or returns "" for none or all.
func shareUnreached(store *v1.DescribeStoreResponse) string {
	lost, all := store.GetUnreachable()+store.GetUnknown(), store.GetBucketCount()
	if lost == 0 || lost >= all {
		return ""
	}
	share := float64(lost) / float64(all)
	words := map[int]string{25: "A quarter", 33: "A third", 50: "Half", 67: "Two thirds", 75: "Three quarters"}
	return cmp.Or(words[int(math.Round(100*share))], show.Percent(share))
}

// Repeats reports whether a queue is unreachable for the same reason as the one in the row above it.
func (o *overview) Repeats(q queueRow) bool {
	i := slices.IndexFunc(o.Rows, func(other queueRow) bool { return other.Name == q.Name })
	return i > 0 && o.Rows[i-1].Error == q.Error
}

const (
	// patience is how long a call about all queues may take before the console looks for queues that are unreachable.
	patience = time.Second
	// namedUnreached is how many of those a page names.
	namedUnreached = 10
)

// reach has the queues that need attention most, of which some are unreachable.
type reach struct {
	rows []queueRow
	// more says that the namespace has further queues.
	more bool
}

// allOrReach makes a call about all queues, which fails or waits if a single one is unreachable. In that case it returns
// the queues, so that the page can ask the others one by one. Otherwise it returns nil and the call's error.
func (r *request) allOrReach(call func(context.Context) error) (*reach, error) {
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	look := func() *reach {
		list, _ := r.queues.ListQueueHistories(ctx, &v1.ListQueueHistoriesRequest{Namespace: r.Namespace, Limit: api.ListedHistories}, r.seldom())
		if rows := r.rowsOf(list); slices.ContainsFunc(rows, queueRow.Unreached) {
			cancel()
			return &reach{rows, list.GetMore()}
		}
		return nil
	}
	// The call goes on meanwhile, because it may only be slow.
	looked := make(chan *reach, 1)
	timer := time.AfterFunc(patience, func() { looked <- look() })
	err := call(ctx)
	outage := err != nil && unsure(err)
	if !outage {
		cancel()
	}
	var found *reach
	if !timer.Stop() {
		found = <-looked
	} else if outage {
		found = look()
	}
	if !outage || found == nil {
		return nil, err
	}
	r.queuesLevel = "red"
	return found, nil
}

// unreached has the names of the queues that a page leaves out because they do not answer.
type unreached []string

// Names lists the first of them.
func (u unreached) Names() string {
	names := slices.Sorted(slices.Values(u))
	if more := len(names) - namedUnreached; more > 0 {
		names = append(names[:namedUnreached], show.Count(int64(more))+" more")
	}
	return listed(names)
}
