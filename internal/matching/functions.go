package matching

import (
	"github.com/switchyard-dev/switchyard/internal/matching/feature/erasure"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/history/eviction"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/depth"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/wakeup"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/fence"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/guarded"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/repair"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// FunctionPrefix begins the names of all functions that the queues have in the store.
const FunctionPrefix = "matching."

// RegisterFunctions adds the functions that queues need to a store's registry.
func RegisterFunctions(reg *storage.Registry) {
	written := depth.RegisterFunctions(reg)
	fanout.RegisterFunctions(reg, written)
	wakeup.RegisterFunctions(reg)
	eviction.RegisterFunctions(reg)
	erasure.RegisterFunctions(reg)
	guarded.RegisterFunctions(reg)
	fence.Register(reg, written)
	reg.RegisterRead(repair.FnPage, func(v *storage.View, args []byte) ([]byte, error) { return repair.ReadPage(v, args) })
}
