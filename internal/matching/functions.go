package matching

import (
	"github.com/switchyard-dev/switchyard/internal/matching/alarm"
	"github.com/switchyard-dev/switchyard/internal/matching/depth"
	"github.com/switchyard-dev/switchyard/internal/matching/fence"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/repair"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// FunctionPrefix begins the names of all functions that the queues have in the store.
const FunctionPrefix = "matching."

// RegisterFunctions adds the functions that queues need to a store's registry.
func RegisterFunctions(reg *storage.Registry) {
	written := depth.RegisterFunctions(reg)
	queues.RegisterFunctions(reg, written)
	alarm.RegisterFunctions(reg)
	fence.Register(reg, written)
	reg.RegisterRead(repair.FnPage, func(v *storage.View, args []byte) ([]byte, error) { return repair.ReadPage(v, args) })
}
