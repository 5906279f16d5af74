package convert

import "google.golang.org/protobuf/types/known/timestamppb"

// Timestamp converts unix nanoseconds. It returns nil for 0.
func Timestamp(ns int64) *timestamppb.Timestamp {
	if ns == 0 {
		return nil
	}
	t := &timestamppb.Timestamp{}
	SetTimestamp(t, ns)
	return t
}

// SetTimestamp is Timestamp without an allocation.
func SetTimestamp(t *timestamppb.Timestamp, ns int64) {
	t.Seconds = ns / 1e9
	t.Nanos = int32(ns % 1e9)
}
