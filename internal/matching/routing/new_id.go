package routing

import (
	"encoding/binary"
	"time"

	"github.com/google/uuid"

	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
)

// NewTaskID returns a UUID of version 7 for a time in unix nanoseconds.
//
// The library takes the latest time that the machine's clock has ever shown. An ID from the future would make its partition look
// up all later ones in the store, so a time that is far off is replaced.
func NewTaskID(now int64) TaskID {
	id := TaskID(uuid.Must(uuid.NewV7())) // Reading random numbers does not fail.
	head := binary.BigEndian.Uint64(id[:])
	millis := now / int64(time.Millisecond)
	if off := int64(head>>16) - millis; max(off, -off) > clustertime.Tolerance.Milliseconds() {
		binary.BigEndian.PutUint64(id[:], uint64(millis)<<16|head&0xffff)
	}
	return id
}
