package steps

import (
	"context"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// UnreadMessages returns how many each item of a completion has left, or nil if none has had a journal. The completion must be durable,
// so that no further message is accepted. It stands even if the store cannot be read now, which costs only the warning.
func UnreadMessages(ctx context.Context, p background.Partition, c *partition.Settle) []int32 {
	for i := range c.Items {
		if c.Items[i].HadSteps {
			unread, _ := background.View(ctx, p, func(v *storage.View) ([]int32, error) { return countUnread(v, p.UID(), c) })
			return unread
		}
	}
	return nil
}

func countUnread(v *storage.View, uid uint64, c *partition.Settle) (unread []int32, err error) {
	unread = make([]int32, len(c.Items))
	for i := 0; i < len(unread) && err == nil; i++ {
		if it := &c.Items[i]; it.HadSteps {
			unread[i], err = journal.Unread(v, uid, it.Seq)
		}
	}
	return unread, err
}
