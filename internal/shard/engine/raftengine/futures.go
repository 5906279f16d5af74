package raftengine

import (
	"reflect"

	"github.com/hashicorp/raft"
)

// endAtStop makes a future of Raft fail with raft.ErrRaftShutdown once the engine has stopped Raft.
//
// Raft never answers a request that is in one of its buffered channels when it shuts down: a transfer
// of leadership, a barrier, or a committed change of members on its way to the fsm. Its futures have
// the field ShutdownCh for that case, but Raft sets it only on a few internal ones. The field is
// exported and the types are not, so it takes reflection to reach it. Only Error reads it.
func (e *Engine) endAtStop(f raft.Future) raft.Future {
	// A future without the field already has its answer.
	if field := reflect.Indirect(reflect.ValueOf(f)).FieldByName("ShutdownCh"); field.CanSet() {
		field.Set(reflect.ValueOf(e.stop))
	}
	return f
}
