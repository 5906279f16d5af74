package rows

import (
	"encoding/binary"
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Never is later than any real time.
const Never = math.MaxInt64

// Alarm is the time by which a partition must be loaded. Most partitions have none, so a scan of this space
// finds the others quickly.
type Alarm struct {
	At        int64 // unix nanoseconds
	Partition routing.Partition
}

// SetAlarm writes the alarm of a partition, or deletes it if its time is Never.
func (b *Batch) SetAlarm(uid uint64, a Alarm) {
	var row []byte
	if a.At != Never {
		// The row names its partition, because a node that scans for alarms cannot tell that from the uid.
		row = append(binary.BigEndian.AppendUint64([]byte{FormatV1}, uint64(a.At)), a.Partition.Key()...)
	}
	b.Change(Change{SpaceAlarms, binary.BigEndian.AppendUint64(nil, uid), row})
}

// DecodeAlarm reads the row of an alarm.
func DecodeAlarm(b []byte) (Alarm, error) {
	r := Reader{Rest: b}
	version, at := r.Byte(), int64(r.U64())
	id, ok := routing.ParseKey(string(r.Rest))
	if r.Bad || !ok || version != FormatV1 {
		return Alarm{}, Corrupt("alarm")
	}
	return Alarm{at, id}, nil
}

// PendingWork is what a partition has to do even if nobody calls it.
type PendingWork struct {
	Alarm    int64 // its time, or 0 if there is none
	Lanes    []StoredLane
	Receipts bool
	// Operations are the IDs of the running operations.
	Operations []string
}

// ReadPendingWork reads the pending work of a partition.
func ReadPendingWork(v View, uid uint64) (d PendingWork, err error) {
	row, ok, err := v.Get(SpaceAlarms, binary.BigEndian.AppendUint64(nil, uid))
	if err != nil {
		return d, err
	}
	if ok {
		a, err := DecodeAlarm(row)
		if err != nil {
			return d, err
		}
		d.Alarm = a.At
	}
	if d.Lanes, err = Lanes(v, uid); err != nil {
		return d, err
	}
	running, err := RunningOperations(v, uid)
	if err != nil {
		return d, err
	}
	for _, o := range running {
		d.Operations = append(d.Operations, o.ID)
	}
	// One is enough to start the sweep, which reads the rest in pages.
	receipts, err := Receipts(v, uid, Receipt{}, 1)
	d.Receipts = len(receipts) > 0
	return d, err
}

// alarm checks an alarm. The next owner writes a missing one again.
func (c *checker) alarm(key, value []byte) {
	if _, err := DecodeAlarm(value); err != nil || len(key) != 8 {
		c.discard("the row cannot be read")
	}
}
