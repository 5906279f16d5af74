package crud

import (
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/spaces/storehook"
	"github.com/switchyard-dev/switchyard/internal/spaces/table"
	"github.com/switchyard-dev/switchyard/internal/spaces/table/tuple"
	"github.com/switchyard-dev/switchyard/store"
)

const (
	fnGet       = "space.get"
	fnWrite     = "space.write"
	fnSelect    = "space.select"
	fnSelectAll = "space.select_all"
	fnBehind    = "space.behind"
	fnWriteMany = "space.write_many"
	fnDecide    = "space.decide"
	fnMigrate   = "space.migrate"
	fnLevel     = "space.level"
)

// Register adds the functions to a node.
func Register(f *store.Functions) {
	var catalog table.Catalog
	f.RegisterRead(fnGet, handle(func(v store.View, q table.Request) (*table.Row, error) {
		return catalog.Do(storehook.View(v), q)
	}))
	f.Register(fnWrite, handle(func(tx store.Tx, q table.Request) (*table.Row, error) {
		row, err := catalog.Do(storehook.Tx(tx), q)
		if q.Verb == table.Insert || q.Verb == table.Replace {
			row = nil // the caller has it
		}
		return row, err
	}))
	f.RegisterSet(fnWriteMany, handle(func(txs []store.Tx, _ struct{}) ([]outcome, error) {
		return writeMany(&catalog, txs)
	}))
	f.RegisterRead(fnSelect, handle(func(v store.View, q table.Query) (table.Page, error) {
		return catalog.Select([]table.Reader{storehook.View(v)}, q)
	}))
	f.RegisterSetRead(fnSelectAll, handle(func(views []store.View, q table.Query) (table.Page, error) {
		buckets := make([]table.Reader, len(views))
		for i, v := range views {
			buckets[i] = storehook.View(v)
		}
		return catalog.Select(buckets, q)
	}))
	f.RegisterSetRead(fnBehind, handle(func(views []store.View, schema []byte) (behind []store.Bucket, _ error) {
		for _, v := range views {
			if done, err := catalog.Migrated(storehook.View(v), schema); err != nil {
				return nil, err
			} else if !done {
				behind = append(behind, v.Bucket())
			}
		}
		return behind, nil
	}))
	f.RegisterRead(fnLevel, handle(func(v store.View, _ struct{}) (feature.Level, error) { return storehook.View(v).Level() }))
	f.Register(fnDecide, handle(func(tx store.Tx, schema []byte) (table.Migration, error) {
		return catalog.Decide(storehook.Tx(tx), schema)
	}))
	f.Register(fnMigrate, handle(func(tx store.Tx, m table.Migration) (bool, error) {
		return catalog.Step(storehook.Tx(tx), m)
	}))
}

// handle decodes the arguments of fn, and encodes its result.
func handle[Rows, Args, Result any](fn func(Rows, Args) (Result, error)) func(Rows, []byte) ([]byte, error) {
	return func(rows Rows, b []byte) ([]byte, error) {
		args, err := tuple.Unmarshal[Args](b)
		if err != nil {
			return nil, err
		}
		result, err := fn(rows, args)
		if err != nil {
			return nil, err
		}
		return tuple.Marshal(result), nil
	}
}
