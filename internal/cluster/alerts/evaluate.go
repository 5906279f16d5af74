package alerts

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

// Report is what a node tells the sender.
type Report struct {
	Node doctor.Node `json:"node"`
	// Queues is nil except on the node that judges them.
	Queues *lag.QueueProblems `json:"queues,omitempty"`
}

// survey is all that the sender has found out in a round.
type survey struct {
	now time.Time
	// nodes begins with the sender.
	nodes    []surveyed
	isolated bool
	store    *v1.DescribeStoreResponse
	storeErr error
}

type surveyed struct {
	name        string
	unreachable bool
	hasData     bool
	// report is nil if it is unreachable, or of an older release.
	report   *Report
	restarts []time.Duration
}

// evaluation is the verdict of a round.
type evaluation struct {
	findings map[Key]finding
	// unknown reports whether a problem that was not found could have been missed.
	unknown func(Key) bool
	// nodes has the names of those that were called.
	nodes map[string]bool
}

// add lets the last finding of a problem describe it, since doctor returns the worst last.
func (e evaluation) add(k Key, f finding) {
	if _, ok := e.findings[k]; !ok || !f.secondary {
		f.critical = f.critical || kinds[k.Problem].critical
		e.findings[k] = f
	}
	if k.Problem = kinds[k.Problem].worsens; k.Problem != "" {
		e.add(k, finding{secondary: true})
	}
}

func evaluate(s survey) evaluation {
	if s.isolated {
		return evaluateIsolated(s)
	}
	facts := s.facts()
	e := evaluation{findings: map[Key]finding{}, nodes: map[string]bool{}}
	unlisted := map[Key]bool{}
	for _, n := range s.nodes {
		e.nodes[n.name] = true
		unlisted[unreachable(n.name)] = !n.hasData
	}
	for _, f := range doctor.Judge(facts) {
		if f.Problem != "" {
			k := Key{Problem: f.Problem, Node: f.Node, ReplicaSet: f.ReplicaSet, Subject: f.Subject}
			e.add(k, finding{summary: f.Fact, advice: f.Advice, critical: f.Level == doctor.Error, secondary: f.Secondary, unlisted: unlisted[k]})
		}
	}
	// Without its store, a queue is judged by old counts, and seems to have no workers.
	storeWorks := s.storeErr == nil && !facts.LacksMaster()
	var queues *lag.QueueProblems
	for _, n := range s.nodes {
		if storeWorks && n.report != nil && n.report.Queues != nil {
			queues = n.report.Queues
		}
	}
	if queues != nil {
		for _, p := range queues.Found {
			e.add(Key{Problem: Problem(p.Problem), Namespace: p.Namespace, Queue: p.Queue}, finding{summary: p.Summary, secondary: p.Secondary})
		}
	}
	e.unknown = func(k Key) bool {
		_, known := kinds[k.Problem]
		_, down := e.findings[unreachable(k.Node)]
		switch {
		case !known: // A later release has begun it.
			return true
		case k.Node != "" && (down || !e.nodes[k.Node] && s.storeErr != nil): // Only the store may know of it.
			return true
		case k.Queue != "":
			return queues == nil || slices.Contains(queues.Partial, lag.Problem(k.Problem))
		}
		return s.hides(k, storeWorks)
	}
	return e
}

func unreachable(node string) Key { return Key{Problem: doctor.NodeUnreachable, Node: node} }

// evaluateIsolated blames nobody, since the other nodes may be fine, and have a sender of their own.
func evaluateIsolated(s survey) evaluation {
	var missed []string
	for _, n := range s.nodes {
		if n.unreachable {
			missed = append(missed, n.name)
		}
	}
	e := evaluation{findings: map[Key]finding{}, unknown: func(Key) bool { return true }}
	e.add(Key{Problem: NodeIsolated, Node: s.nodes[0].name}, finding{
		summary: fmt.Sprintf("it is not ready, and cannot reach %s (%s); they are down, or it is cut off",
			text.Counted(len(missed), "node", "nodes"), strings.Join(missed, ", ")),
		advice: "run switchyard doctor with the address of another node, and check the network",
	})
	return e
}

// hides reports whether the facts that would show a problem of nodes or of the store are missing.
func (s survey) hides(k Key, storeWorks bool) bool {
	some := func(is func(surveyed) bool) bool { return slices.ContainsFunc(s.nodes, is) }
	silent := some(func(n surveyed) bool { return n.name == k.Node && n.report == nil })
	switch k.Problem {
	case NodeIsolated, doctor.NodeRestarting:
		return false
	case doctor.NodeUnreachable, doctor.NoMaster:
		return s.storeErr != nil
	case doctor.StoreTrouble, doctor.BrokenLink, doctor.RestoreUnfinished:
		return !storeWorks
	case doctor.BackupOld, doctor.NoBackup:
		return !some(func(n surveyed) bool { return n.report != nil && n.report.Node.LastBackup != nil })
	case doctor.CredentialExpiring, doctor.CredentialExpired:
		// Only the nodes that a client calls know its certificate.
		return s.nodes[0].report.Node.KeysUnknown || some(func(n surveyed) bool { return n.unreachable })
	}
	return silent
}

func (s survey) facts() doctor.Facts {
	f := doctor.Facts{Now: s.now}
	if s.storeErr != nil {
		f.StoreError = status.Convert(s.storeErr).Message()
	}
	for _, a := range s.store.GetAlerts() {
		f.Alerts = append(f.Alerts, doctor.Alert{
			Mild: a.GetLevel() == "yellow", ReplicaSet: a.GetReplicaSet(), Member: a.GetMember(), Text: a.GetText(), Code: a.GetCode(),
		})
	}
	for _, n := range s.nodes {
		m := doctor.Member{Name: n.name, Gone: n.unreachable, Restarts: n.restarts}
		if n.report != nil {
			m.Node = &n.report.Node
			m.ReplicaSet = m.Node.ReplicaSet
			m.SyncTime = time.Duration(m.Node.SyncSeconds * float64(time.Second))
		}
		f.Members = append(f.Members, m)
	}
	return f
}
