package worker

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// tokensRequest is a CompleteTasksRequest or ReleaseTasksRequest.
type tokensRequest struct {
	prefix []byte
	acks   []ack
	// results sends a result, or an empty field, for each token.
	results bool
}

func (r *tokensRequest) WireSize() int {
	size := len(r.prefix)
	for i := range r.acks {
		size += 1 + protowire.SizeBytes(len(r.acks[i].token))
		if r.results {
			size += 1 + protowire.SizeBytes(wire.SizeValue(r.acks[i].result))
		}
	}
	return size
}

func (r *tokensRequest) AppendWire(dst []byte) []byte {
	dst = append(dst, r.prefix...)
	for i := range r.acks {
		dst = protowire.AppendBytes(protowire.AppendTag(dst, 3, protowire.BytesType), r.acks[i].token)
	}
	if r.results {
		for i := range r.acks {
			dst = wire.AppendValue(dst, 5, r.acks[i].result)
		}
	}
	return dst
}
