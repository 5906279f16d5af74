package node

import (
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/internal/membership"
)

// tellTime bounds how long it may take to tell the others, and tellAgain is the pause after a try
// that failed.
const (
	tellTime  = 5 * time.Second
	tellAgain = time.Second
)

// splitFrom is the bucket_count that this node's store is doubling, 0 when it is not, or when this
// member is so far behind that it only knows of an earlier split.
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

// announceSplit tells the other nodes when this one's store begins and ends to double its
// bucket_count, until ctx ends: nodes of both counts can be in the cluster meanwhile.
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
