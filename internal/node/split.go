package node

import (
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

// tellTime bounds an announcement to the other nodes, and tellAgain is the pause after a failed one.
const (
	tellTime  = 5 * time.Second
	tellAgain = time.Second
)

// splitFrom returns the bucket_count that this node's store is doubling. It returns 0 without a split, or if this
// member is so far behind that it knows only of an earlier one.
func (n *Member) splitFrom() uint32 {
	if n.Storage == nil {
		return 0
	}
	p := n.Storage.SplitProgress()
	if !p.Splitting() || p.Told != p.BucketCount && uint64(p.Told) != 2*uint64(p.BucketCount) {
		return 0
	}
	return p.BucketCount
}

// announceSplit tells the other nodes when this node's store starts and finishes doubling its bucket_count. During a
// split, the cluster admits nodes with either count.
func (n *Member) announceSplit(ctx context.Context) {
	for {
		changed, again := n.Storage.Changed(), (<-chan time.Time)(nil)
		if now := n.splitFrom(); now != n.Members.Self().SplitFrom {
			try, cancel := context.WithTimeout(ctx, tellTime)
			err := n.Members.Update(try, func(self *membership.Node) { self.SplitFrom = now })
			cancel()
			if err != nil && ctx.Err() == nil {
				n.logger.Warn("cannot notify the other nodes that bucket_count is being doubled", "err", err)
				again = time.After(tellAgain)
			}
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}
