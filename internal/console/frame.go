package console

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

const (
	// frameTime is how long a page waits for what surrounds it.
	frameTime = 2 * time.Second
	// lampQueues is how many of the worst queues decide the colour of the lamp.
	lampQueues = 3
	// listedNamespaces limits the menu. Others can be typed.
	listedNamespaces = 50
)

// lately lets the frames of all pages share their calls.
var lately = maxAge{age: 3 * time.Second}

// frame is what surrounds every page.
type frame struct {
	// Level is the worst of the queues and the cluster.
	Level      string
	Tabs       []tab
	Namespaces []string
	// User is what the caller is called, and SignedIn whether it can sign out.
	User     string
	SignedIn bool
	// Cluster is nil for those who may not see it.
	Cluster *v1.DescribeClusterResponse
	// Operations are the changes of many tasks that are running or have just ended.
	Operations []operation
	// Notice says what the last request has changed.
	Notice string
}

type tab struct {
	Name, URL, Key string
	// Level is empty if all is well.
	Level   string
	Current bool
}

// frame gathers the frame. It asks only for what the caller may see, because refusals would fill the audit log.
func (r *request) frame() *frame {
	f := &frame{Level: "green"}
	if r.Who == nil {
		return f
	}
	if f.User, f.SignedIn = cmp.Or(r.Who.Name, "Anonymous"), r.session != nil; f.SignedIn {
		f.User = cmp.Or(r.session.Label, f.User)
	}
	ctx, cancel := r.briefly()
	defer cancel()
	queues, cluster := r.queuesLevel, ""
	var asking sync.WaitGroup
	if queues == "" && r.May("read") {
		asking.Go(func() { queues = r.levelOfQueues(ctx) })
	}
	if r.May("operate") {
		asking.Go(func() {
			store, err := r.cluster.DescribeStore(ctx, &v1.DescribeStoreRequest{}, lately)
			if cluster = store.GetLevel(); troubled(err) {
				cluster = "yellow"
			}
		})
		asking.Go(func() { f.Cluster, _ = r.cluster.DescribeCluster(ctx, &v1.DescribeClusterRequest{}, lately) })
	}
	if r.May("read") {
		asking.Go(func() { f.Operations = r.operations(ctx) })
	}
	if !r.live {
		f.Namespaces = r.knownNamespaces(ctx)
	}
	asking.Wait()
	f.Level = show.Worse(queues, cluster)
	for _, t := range tabs {
		if r.console.routes[t.path].get == nil || !r.May(t.right.String()) {
			continue
		}
		level := map[string]string{"queues": queues, "cluster": cluster}[t.path]
		if level == "green" {
			level = ""
		}
		current := r.route.tab == t.path && (t.path != "" || r.Path == "" || r.Path == "start")
		f.Tabs = append(f.Tabs, tab{Name: t.name, URL: r.URL(t.path), Key: t.key, Level: level, Current: current})
	}
	return f
}

// troubled reports whether an error says something about the server. Whoever has just made the first key is merely locked out.
func troubled(err error) bool { return err != nil && reason.Of(err) != reason.Unauthenticated }

// levelOfQueues returns the level of the worst queue. If nobody knows it, the lamp must not be green.
func (r *request) levelOfQueues(ctx context.Context) string {
	// A level changes slowly, so many open pages ask less often.
	age := maxAge{age: 3 * r.console.streams.pause()}
	worst, err := r.queues.ListQueueHistories(ctx, &v1.ListQueueHistoriesRequest{Namespace: r.Namespace, Limit: lampQueues}, age)
	if troubled(err) {
		return "yellow"
	}
	level := "green"
	for _, e := range worst.GetQueues() {
		level = show.Worse(level, queueRow{Explanation: e.GetExplanation()}.Level())
	}
	return level
}

// knownNamespaces returns those that the caller's rights name, and those that were created if it may list them.
func (r *request) knownNamespaces(ctx context.Context) []string {
	names := []string{defaultNamespace, r.Namespace}
	for _, g := range r.Who.Grants {
		names = append(names, g.Namespace)
	}
	if r.May("operate") {
		list, _ := r.namespaces.ListNamespaces(ctx, &v1.ListNamespacesRequest{}, lately)
		for _, n := range list.GetNamespaces() {
			names = append(names, n.GetName())
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" || name == "*" || !r.Who.MaySome(access.Read, name) })
	slices.Sort(names)
	names = slices.Compact(names)
	return names[:min(len(names), listedNamespaces)]
}

// Answering returns the number of nodes that are not gone.
func (f *frame) Answering() (n int) {
	for _, node := range f.Cluster.GetNodes() {
		if node.GetState() != "gone" {
			n++
		}
	}
	return n
}

// UpgradePending reports whether all nodes that answer support a higher feature level than the cluster has.
func (f *frame) UpgradePending() bool {
	level := f.Cluster.GetLevel()
	older := func(n *v1.ClusterNode) bool { return n.GetState() != "gone" && n.GetMaxLevel() <= level }
	// A cluster without a store has no level yet.
	stores := func(n *v1.ClusterNode) bool { return n.GetMemberState() == "master" }
	return level < f.Cluster.GetNewestLevel() && !slices.ContainsFunc(f.Cluster.GetNodes(), older) && slices.ContainsFunc(f.Cluster.GetNodes(), stores)
}

// briefly returns a context for a call that a page can do without. It does not matter whether the page has time left.
func (r *request) briefly() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(r.ctx), frameTime)
}

// store describes the store, or returns nil if that cannot be done soon.
func (r *request) store() *v1.DescribeStoreResponse {
	ctx, cancel := r.briefly()
	defer cancel()
	store, _ := r.cluster.DescribeStore(ctx, &v1.DescribeStoreRequest{}, lately)
	return store
}
