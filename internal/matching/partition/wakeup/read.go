package wakeup

import (
	"encoding/binary"
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// fnRead returns the alarms of a bucket up to a time.
//
//	arguments   unix nanoseconds 8
//	result      for each alarm: length 2 | row
const fnRead = "matching.alarms"

// maxResult bounds the result for one bucket, in bytes.
const maxResult = 2 << 20

// RegisterFunctions adds the functions of this package to a store's registry.
func RegisterFunctions(reg *storage.Registry) { reg.RegisterRead(fnRead, read) }

func read(v *storage.View, args []byte) (result []byte, err error) {
	if len(args) != 8 {
		return nil, rows.Corrupt("arguments of " + fnRead)
	}
	until := int64(binary.BigEndian.Uint64(args))
	err = v.Scan(rows.SpaceAlarms, nil, rows.UIDEnd(math.MaxUint64), false, func(_, row []byte) bool {
		// A damaged row must not silence the others. Its partition reports it when it is loaded.
		if a, err := rows.DecodeAlarm(row); err == nil && a.At <= until {
			result = append(binary.BigEndian.AppendUint16(result, uint16(len(row))), row...)
		}
		return len(result) < maxResult
	})
	return result, err
}
