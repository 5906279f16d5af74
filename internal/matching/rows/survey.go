package rows

import (
	"cmp"
	"encoding/binary"
)

// Scans for package forecast. None of them reads more than its caller asks for.

// ScanPriority calls fn with the tasks of the backlog from begin to the end of its priority, or in reverse from that end
// back to begin, until fn returns false. Tasks in their first lease are among them. body is valid during fn.
func ScanPriority(v View, uid uint64, begin Position, reverse bool, fn func(p Position, body []byte) bool) error {
	return scanPriority(v, uid, begin, reverse, fn)
}

// ScanTimerKeys calls fn with the scheduled tasks of one clock, the earliest first, until it returns false. clock is 0 or
// OwnTime.
func ScanTimerKeys(v View, uid uint64, clock int64, fn func(at int64, seq uint64) bool) error {
	from, to := AppendTimerKey(nil, uid, clock, 0), UIDEnd(uid)
	if clock == 0 {
		to = AppendTimerKey(nil, uid, OwnTime, 0)
	}
	var bad error
	err := v.Scan(SpaceTimers, from, to, false, func(key, _ []byte) bool {
		r := Reader{Rest: key}
		_, at, seq := r.U64(), r.U64(), r.U64()
		bad = r.end("key of a timer")
		return bad == nil && fn(int64(at), seq)
	})
	return cmp.Or(err, bad)
}

// ScanKeyRows calls fn with the keys of a partition until it returns false. Its arguments are valid during the call.
func ScanKeyRows(v View, uid uint64, fn func(name []byte, row *KeyRow) bool) error {
	var bad error
	var row KeyRow
	err := v.Scan(SpaceKeys, appendKeyKey(nil, uid, ""), UIDEnd(uid), false, func(key, value []byte) bool {
		bad = row.decode(value)
		return bad == nil && fn(key[8:], &row)
	})
	return cmp.Or(err, bad)
}

// GetKeyRow reads the row of a key. It is empty if the key has no tasks.
func GetKeyRow(v View, uid uint64, key string) (row KeyRow, err error) {
	value, ok, err := v.Get(SpaceKeys, appendKeyKey(nil, uid, key))
	if ok && err == nil {
		err = row.decode(value)
	}
	return row, err
}

// ScanLine calls fn with the tasks in the line of a key from one place up to another, until it returns false.
func ScanLine(v View, uid uint64, key string, from, to Position, fn func(seq uint64) bool) error {
	if !from.Before(to) {
		return nil
	}
	return v.Scan(SpaceLines, appendLineKey(nil, uid, key, from), appendLineKey(nil, uid, key, to), false, func(key, _ []byte) bool {
		return fn(LastSeq(key))
	})
}

// GetGates returns what a task waits for without reading its body: a time of the timer index or 0, and why it is held.
func GetGates(v View, uid, seq uint64) (at int64, reasons HoldReasons, err error) {
	key := appendSeqKey(nil, uid, seq)
	value, ok, err := v.Get(SpaceHeld, key)
	if err == nil && ok {
		var h Held
		err = h.decode(value)
		return h.At, h.Reasons, err
	}
	if err == nil {
		value, ok, err = v.Get(SpaceWhen, key)
	}
	if err != nil || !ok {
		return 0, 0, err
	}
	if len(value) != 8 {
		return 0, 0, Corrupt("time of a timer")
	}
	return int64(binary.BigEndian.Uint64(value)), 0, nil
}

// ScanHeldRows calls fn with the held tasks in the order in which they were added, until it returns false.
func ScanHeldRows(v View, uid uint64, fn func(seq uint64, reasons HoldReasons) bool) error {
	var bad error
	err := v.Scan(SpaceHeld, appendSeqKey(nil, uid, 0), UIDEnd(uid), false, func(key, value []byte) bool {
		var h Held
		bad = h.decode(value)
		return bad == nil && fn(LastSeq(key), h.Reasons)
	})
	return cmp.Or(err, bad)
}
