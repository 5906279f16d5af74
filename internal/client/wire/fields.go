package wire

import (
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
)

// AppendQueuePrefix encodes the fields with which every request of the task
// service starts: namespace (1) and queue (2).
func AppendQueuePrefix(dst []byte, namespace, queue string) []byte {
	dst = AppendString(dst, 1, namespace)
	return AppendString(dst, 2, queue)
}

// AppendString appends a field, unless the string is empty.
func AppendString(dst []byte, field protowire.Number, s string) []byte {
	if s == "" {
		return dst
	}
	return protowire.AppendString(protowire.AppendTag(dst, field, protowire.BytesType), s)
}

// SizeBytes is the size of a field of n bytes with its length and tag; fields
// here have numbers below 16, so that tags take one byte. Nothing if n is 0.
func SizeBytes(n int) int {
	if n == 0 {
		return 0
	}
	return 1 + protowire.SizeBytes(n)
}

// Span is a length of time or a point in time as the wire has it.
type Span struct{ seconds, nanos int64 }

// DurationSpan returns a google.protobuf.Duration.
func DurationSpan(d time.Duration) Span {
	return Span{int64(d / time.Second), int64(d % time.Second)}
}

// TimeSpan returns a google.protobuf.Timestamp.
func TimeSpan(t time.Time) Span { return Span{t.Unix(), int64(t.Nanosecond())} }

func (s Span) size() int {
	n := 0
	if s.seconds != 0 {
		n += 1 + protowire.SizeVarint(uint64(s.seconds))
	}
	if s.nanos != 0 {
		n += 1 + protowire.SizeVarint(uint64(s.nanos))
	}
	return n
}

// SizeField is the size as a field of its own, which may be empty inside.
func (s Span) SizeField() int { return 1 + protowire.SizeBytes(s.size()) }

// AppendField appends the span as a field.
func (s Span) AppendField(dst []byte, field protowire.Number) []byte {
	dst = protowire.AppendTag(dst, field, protowire.BytesType)
	dst = protowire.AppendVarint(dst, uint64(s.size()))
	if s.seconds != 0 {
		dst = protowire.AppendVarint(protowire.AppendTag(dst, 1, protowire.VarintType), uint64(s.seconds))
	}
	if s.nanos != 0 {
		dst = protowire.AppendVarint(protowire.AppendTag(dst, 2, protowire.VarintType), uint64(s.nanos))
	}
	return dst
}

// SizeValue is the size of a value without its tag and length.
func SizeValue(v *valuecodec.Value) int {
	if v == nil {
		return 0
	}
	return SizeBytes(len(v.Data)) + 1 + protowire.SizeVarint(uint64(v.Format))
}

// AppendValue appends a value as a field, which is empty for nil.
func AppendValue(dst []byte, field protowire.Number, v *valuecodec.Value) []byte {
	dst = protowire.AppendVarint(protowire.AppendTag(dst, field, protowire.BytesType), uint64(SizeValue(v)))
	if v == nil {
		return dst
	}
	if len(v.Data) > 0 {
		dst = protowire.AppendBytes(protowire.AppendTag(dst, 1, protowire.BytesType), v.Data)
	}
	return protowire.AppendVarint(protowire.AppendTag(dst, 2, protowire.VarintType), uint64(v.Format))
}

// eachItem calls f with each value of a repeated field of messages and skips
// everything else.
func eachItem(data []byte, want protowire.Number, f func(item []byte) error) error {
	for len(data) > 0 {
		field, kind, n := protowire.ConsumeTag(data)
		if n < 0 {
			return protowire.ParseError(n)
		}
		data = data[n:]
		if field != want || kind != protowire.BytesType {
			if n = protowire.ConsumeFieldValue(field, kind, data); n < 0 {
				return protowire.ParseError(n)
			}
			data = data[n:]
			continue
		}
		item, n := protowire.ConsumeBytes(data)
		if n < 0 {
			return protowire.ParseError(n)
		}
		data = data[n:]
		if err := f(item); err != nil {
			return err
		}
	}
	return nil
}

// EachField calls f with each varint or bytes field and skips the others. A
// field with the other type than expected shows up as zero or empty.
func EachField(data []byte, f func(field protowire.Number, value uint64, bytes []byte) error) error {
	for len(data) > 0 {
		field, kind, n := protowire.ConsumeTag(data)
		if n < 0 {
			return protowire.ParseError(n)
		}
		data = data[n:]
		var value uint64
		var bytes []byte
		switch kind {
		case protowire.VarintType:
			value, n = protowire.ConsumeVarint(data)
		case protowire.BytesType:
			bytes, n = protowire.ConsumeBytes(data)
		default:
			field, n = 0, protowire.ConsumeFieldValue(field, kind, data)
		}
		if n < 0 {
			return protowire.ParseError(n)
		}
		data = data[n:]
		if err := f(field, value, bytes); err != nil {
			return err
		}
	}
	return nil
}

// Duration returns the field of a generated message for d, which is absent for 0.
// Duration returns nil for 0: not given.
func Duration(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(d)
}
