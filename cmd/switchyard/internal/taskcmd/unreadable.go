package taskcmd

import (
	"context"
	"fmt"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// UnreadableOf returns what a single answer says of the payloads that a filter could not read.
func UnreadableOf(filter *v1.TaskFilter, n *int64) (u text.Unreadable) {
	if filter.GetPayloadContains() != "" {
		u.Add(n)
	}
	return u
}

func unreadableIn(op *v1.Operation) text.Unreadable {
	return UnreadableOf(op.GetRequest().GetFilter(), op.UnreadablePayloads)
}

// ReportUnreadable says on standard error how many payloads could not be read, unless all could.
func ReportUnreadable(a *cli.App, u text.Unreadable) {
	if sentence := u.Sentence(); sentence != "" {
		fmt.Fprintln(a.Stderr, sentence)
	}
}

// warnOfOlderNodes comes before a change by payload, which cannot be undone once an older node has matched ciphertext.
func warnOfOlderNodes(ctx context.Context, a *cli.App, req *v1.UpdateTasksRequest) {
	if req.GetFilter().GetPayloadContains() == "" {
		return
	}
	// An error only costs the warning.
	info, err := a.ServerInfo(ctx)
	if err == nil && !info.Has(feature.UnreadablePayloads) {
		fmt.Fprintln(a.Stderr, "warning: the server is not fully upgraded, and an older node can select encrypted or offloaded values by chance")
	}
}
