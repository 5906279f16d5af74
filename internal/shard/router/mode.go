package router

import (
	"fmt"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// Mode says what a call may do and who may answer it.
type Mode int

// Modes of a call. The master returns current data: every write that completed before the call
// began. A replica may return older data.
const (
	// CallRW writes, on the master. A view in this mode shows the master's rows.
	CallRW Mode = iota
	// CallRO reads from the master. While the master cannot be reached, it reads from the other
	// members, nearest first.
	CallRO
	// CallBRO reads, balanced over all members.
	CallBRO
	// CallRE reads from a replica, nearest first, or from the master if there is none.
	CallRE
	// CallBRE reads, balanced over the replicas, or from the master if there is none.
	CallBRE
	// CallMR reads from the master only, and waits for a new one if there is none.
	CallMR
	// CallLR reads from a replica under a read lease, nearest first, or from the master if none can
	// get one. It sees every write that completed engine.ReadLease or more before the call.
	CallLR
)

var modeNames = [...]string{"RW", "RO", "BRO", "RE", "BRE", "MR", "LR"}

func (m Mode) String() string {
	if m.valid() {
		return modeNames[m]
	}
	return fmt.Sprintf("Mode(%d)", int(m))
}

func (m Mode) valid() bool { return m >= CallRW && m <= CallLR }

// masterFirst reports whether the master is called before any other member.
func (m Mode) masterFirst() bool { return m == CallRW || m == CallRO || m == CallMR }

// kind returns the kind of a read. stale allows a member other than the master to answer.
func (m Mode) kind(stale bool) v1.StorageCallKind {
	switch {
	case !stale:
		return v1.StorageCallKind_STORAGE_CALL_KIND_READ
	case m == CallLR:
		return v1.StorageCallKind_STORAGE_CALL_KIND_READ_LEASED
	}
	return v1.StorageCallKind_STORAGE_CALL_KIND_READ_ANY
}

// Polling returns the mode for a read of the master that every node repeats all day. Where that would cost a commit each time, the
// master answers under its read lease instead.
func (r *Router) Polling(b shard.BucketID, mode Mode) Mode {
	if s := r.routes[b].Load(); s != nil && !s.kind().MembersHoldRows() {
		return CallLR
	}
	return mode
}
