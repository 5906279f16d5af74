package alerts

import "cmp"

// standing is how fit a node is to be the sender, by its own account. Nodes send it, so fields may only be added.
type standing struct {
	Node string `json:"node"`
	// Run changes when the node restarts.
	Run string `json:"run"`
	// Active says that it has a URL and is not stopping, and Webhooks that it has more than a heartbeat.
	Active   bool `json:"active,omitempty"`
	Webhooks bool `json:"webhooks,omitempty"`
	// Isolated says that it is not ready, and reaches fewer than half of the nodes.
	Isolated bool `json:"isolated,omitempty"`
	// Restarted says that it has just done so. It may crash again before it has found out anything, such as that it is Failing.
	Restarted bool `json:"restarted,omitempty"`
	// Failing says that its requests to a receiver keep failing. Those of another node may get through.
	Failing bool `json:"failing,omitempty"`
	// ClockWrong matters because the certificates of receivers are checked by the machine's clock.
	ClockWrong bool `json:"clock_wrong,omitempty"`
	// Missed are the nodes that it cannot call, and MissedBy counts those that cannot call it.
	Missed   []string `json:"missed,omitempty"`
	MissedBy int      `json:"missed_by,omitempty"`
	// Sends says that it was the sender in its last round.
	Sends bool `json:"sends,omitempty"`
	// Digest is that of its ledger.
	Digest uint64 `json:"digest,omitempty"`
}

// outranks reports whether a node should rather be the sender than another. Among equals, the sender stays.
func (a standing) outranks(b standing) bool {
	return cmp.Or(
		compareBools(!a.Active, !b.Active),
		compareBools(!a.Webhooks, !b.Webhooks),
		compareBools(a.Isolated, b.Isolated),
		compareBools(a.Restarted, b.Restarted),
		compareBools(a.Failing, b.Failing),
		cmp.Compare(len(a.Missed)+a.MissedBy, len(b.Missed)+b.MissedBy),
		cmp.Compare(a.MissedBy, b.MissedBy),
		compareBools(a.ClockWrong, b.ClockWrong),
		compareBools(!a.Sends, !b.Sends),
		cmp.Compare(a.Node, b.Node),
	) < 0
}

// compareBools puts false first.
func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
