package bulkrules

import (
	"cmp"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	// A root keeps this many ended operations, and this many bytes of them.
	keptOperations, keptBytes = 100, 1 << 20
	// It keeps more, up to these limits, while their requests may still be repeated.
	mostOperations, mostBytes = 1000, 2 << 20
)

// MakeRoom returns the ended operations to forget when another one starts, and whether there is room for that. It sorts
// ended. now is in unix nanoseconds.
func MakeRoom(ended []*rows.Operation, now int64) (forget []*rows.Operation, room bool) {
	slices.SortFunc(ended, func(a, b *rows.Operation) int { return cmp.Compare(b.EndedAt, a.EndedAt) })
	kept, bytes := 0, 0
	for _, o := range ended {
		if (kept >= keptOperations || bytes >= keptBytes) && now-o.EndedAt >= rows.DedupWindow {
			break
		}
		kept, bytes = kept+1, bytes+len(o.Data)
	}
	return ended[kept:], kept < mostOperations && bytes < mostBytes
}
