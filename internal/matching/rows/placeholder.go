package rows

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
)

// A restore opens the store before the payloads of kept tasks are back. Until then, such a task has a placeholder in kept
// bodies: its body without the payload, and with the digest and the size of the real row. All its other rows and the counts of
// its partition are as in the backup, so nothing but a reader of the payload can tell. It needs feature.StagedRestores.

const (
	// minLatePayload is the size below which a second write costs more than it saves.
	minLatePayload = 128
	digestBytes    = 16
)

func bodyDigest(body []byte) []byte {
	sum := sha256.Sum256(body)
	return sum[:digestBytes]
}

// Placeholder returns what stands in for a kept body, or nil if its payload is small or it cannot be read.
func Placeholder(body []byte) []byte {
	var b Body
	if b.Decode(body) != nil || len(b.Payload) < minLatePayload {
		return nil
	}
	b.Payload = nil
	b.Extensions = b.Extensions.With(tagPlaceholder, binary.AppendUvarint(bodyDigest(body), uint64(len(body))))
	return b.Append(nil)
}

// placeholderOf returns the digest and the size of the row that a stored body stands for, or nil and its own size.
func placeholderOf(stored []byte) (digest []byte, size int64) {
	var h Head
	if len(stored) > 0 && stored[0] == extendedBody && h.read(stored) == nil {
		if value, _ := Extensions(h.extensions).Get(tagPlaceholder); len(value) > digestBytes {
			n, _ := binary.Uvarint(value[digestBytes:])
			return value[:digestBytes], int64(n)
		}
	}
	return nil, int64(len(stored))
}

// IsPlaceholderFor reports whether a stored row stands for exactly this body. A function of the store relies on it, so its
// answers must never change.
func IsPlaceholderFor(stored, body []byte) bool {
	digest, _ := placeholderOf(stored)
	return digest != nil && bytes.Equal(digest, bodyDigest(body))
}

// PayloadMissing reports whether the body is a placeholder.
func (t *Body) PayloadMissing() bool {
	_, ok := t.Extensions.Get(tagPlaceholder)
	return ok
}

// PayloadMissing reports whether the body is a placeholder.
func (h *Head) PayloadMissing() bool {
	_, ok := Extensions(h.extensions).Get(tagPlaceholder)
	return ok
}
