package transport

import (
	"math/rand/v2"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/taskid"
)

// Route remembers the last hint for a queue. The zero value has none.
type Route struct{ owners atomic.Pointer[[]string] }

// Homed is a request that belongs to the partition of a task.
type Homed interface{ TaskID() string }

// Learn takes an encoded NodeHint. A nil Route ignores it.
func (r *Route) Learn(encoded []byte) {
	if r == nil {
		return
	}
	var hint v1.NodeHint
	if proto.Unmarshal(encoded, &hint) == nil && len(hint.Owners) > 0 {
		r.owners.Store(&hint.Owners)
	}
}

func (r *Route) forget() { r.owners.Store(nil) }

// adopt takes over the hint of another route if that has changed, provided that it names only one node.
func (r *Route) adopt(other *Route, before *[]string) {
	switch now := other.owners.Load(); {
	case now == before || now == nil:
	case len(*now) == 1:
		r.owners.Store(now)
	default:
		r.forget()
	}
}

// owner returns the name of the node for a request, or "".
func (r *Route) owner(request any) string {
	owners := r.owners.Load()
	if owners == nil {
		return ""
	}
	if homed, ok := request.(Homed); ok && len(*owners) > 1 {
		return (*owners)[taskid.Partition(homed.TaskID(), len(*owners))]
	}
	return (*owners)[rand.IntN(len(*owners))]
}
