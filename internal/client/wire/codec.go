package wire

import (
	"fmt"

	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
)

// Request is a request that encodes itself.
type Request interface {
	WireSize() int
	AppendWire(dst []byte) []byte
}

// Response is a response that decodes itself. data is only valid during the
// call.
type Response interface {
	DecodeWire(data []byte) error
}

// codec is gRPC's protobuf codec, and knows Request and Response as well.
type codec struct{ generated encoding.CodecV2 }

// NewCodec returns the codec for all calls of a client.
func NewCodec() encoding.CodecV2 { return codec{encoding.GetCodecV2(grpcproto.Name)} }

// Name is part of the content type.
func (codec) Name() string { return grpcproto.Name }

func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	request, ok := v.(Request)
	if !ok {
		return c.generated.Marshal(v)
	}
	size := request.WireSize()
	if mem.IsBelowBufferPoolingThreshold(size) { // gRPC would not return such a buffer to its pool.
		return mem.BufferSlice{mem.SliceBuffer(request.AppendWire(make([]byte, 0, size)))}, nil
	}
	pool := mem.DefaultBufferPool()
	buf := pool.Get(size)
	out := request.AppendWire((*buf)[:0])
	if len(out) != size {
		pool.Put(buf)
		return nil, fmt.Errorf("switchyard: %T has %d bytes where %d were expected", v, len(out), size)
	}
	return mem.BufferSlice{mem.NewBuffer(buf, pool)}, nil
}

func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	response, ok := v.(Response)
	if !ok {
		return c.generated.Unmarshal(data, v)
	}
	buf := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buf.Free()
	return response.DecodeWire(buf.ReadOnlyData())
}
