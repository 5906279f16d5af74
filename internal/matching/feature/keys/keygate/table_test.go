package keygate

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func TestTable_takesLittleMemoryForAWaitingKey_andNoneForAnIdleOne(t *testing.T) {
	const n = 100_000
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	var table Table
	before := heap()
	bytesAfter := func(change func(name string)) float64 {
		for i := range n {
			if change(fmt.Sprint("customer-", i)); i%1000 == 999 {
				table.Flush(&rows.Batch{}, 1)
			}
		}
		return (heap() - before) / n
	}
	waiting := bytesAfter(func(name string) {
		k := table.Add(&rows.Constraints{Key: name, Lane: rows.DefaultPriority}, 1, 0)
		k.NextPass(rows.DefaultPriority, []byte(name), rows.UnitPass, 2)
	})
	idle := bytesAfter(func(name string) { table.Change(table.Get(name)).Tasks-- })
	t.Logf("%.0f bytes for a waiting key, %.2f for an idle one", waiting, idle)
	require.Less(t, waiting, 150.0)
	require.Less(t, idle, 1.0)
	require.Zero(t, table.Len())
}
