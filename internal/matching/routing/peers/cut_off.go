package peers

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/membership/reach"
)

// repairTime is how long calls go on waiting for an owner once the link to it counts as broken. Mastership and partitions have
// usually moved by then.
const repairTime = 2 * time.Second

// cutOff has the nodes which run but which this one cannot call, with the times since when that is known.
type cutOff map[string]time.Time

func (c cutOff) next(nodes []reach.Node, self string, now time.Time) cutOff {
	next := cutOff{}
	for _, n := range nodes {
		if !n.MissedBy.Has(self) {
			continue
		}
		next[n.Name] = now
		if since, ok := c[n.Name]; ok {
			next[n.Name] = since
		}
	}
	return next
}

// lasts reports whether the callers of a node had better try another way to it. It asks for the time only if it has to.
func (c cutOff) lasts(name string, now func() time.Time) bool {
	since, ok := c[name]
	return ok && now().Sub(since) >= repairTime
}
