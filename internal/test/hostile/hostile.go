package hostile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// Dial opens a connection with a small receive buffer, which stays open until the test ends.
func Dial(t testing.TB, address string) *net.TCPConn {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(await.Limit))
	tcp := c.(*net.TCPConn)
	_ = tcp.SetReadBuffer(16 << 10)
	return tcp
}

// Send sends data on a new connection, as far as the server takes it.
func Send(t testing.TB, address string, data []byte) *net.TCPConn {
	t.Helper()
	c := Dial(t, address)
	_, _ = c.Write(data)
	return c
}

// EmptyTasks returns a request in protobuf that adds n empty tasks.
func EmptyTasks(n int) []byte {
	return append([]byte("\x12\x01q"), bytes.Repeat([]byte{0x1a, 0}, n)...)
}

// EmptyTasksJSON is EmptyTasks for the HTTP API.
func EmptyTasksJSON(n int) []byte {
	return fmt.Appendf(nil, `{"tasks":[%s{}]}`, bytes.Repeat([]byte("{},"), n-1))
}

// HTTP returns a request, such as "GET /", that announces missing more bytes than it has.
func HTTP(request string, body []byte, missing int) []byte {
	return fmt.Appendf(nil, "%s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", request, len(body)+missing, body)
}

// Link returns a connection of package link with equal calls, which announce missing more bytes than they have.
func Link(calls int, method string, message []byte, missing int) []byte {
	out := []byte(link.Preface)
	for call := range calls {
		out = binary.BigEndian.AppendUint32(out, uint32(14+len(method)+len(message)+missing))
		out = binary.BigEndian.AppendUint64(append(out, 1), uint64(call))
		out = append(append(append(out, 0, 0, 0, 0, byte(len(method))), method...), message...)
	}
	return out
}

// Kinds of frames of package link.
const (
	LinkCancel = 4
	LinkPing   = 5
	LinkAuth   = 8
)

// LinkFrames returns a connection of package link with n equal frames.
func LinkFrames(n int, kind byte, body []byte) []byte {
	frame := slices.Concat(binary.BigEndian.AppendUint32(nil, uint32(9+len(body))), []byte{kind}, make([]byte, 8), body)
	return append([]byte(link.Preface), bytes.Repeat(frame, n)...)
}

// GRPC is Link for gRPC.
func GRPC(calls int, method string, message []byte, missing int, extra ...byte) []byte {
	return Streams(calls, method, append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message)+missing)), message...), missing == 0, extra...)
}

// Streams returns an HTTP/2 connection with equal calls of gRPC, whose streams end after body if end is set. Their window is 0, so
// the server can send errors, but no responses. Their headers end with extra; see Fields.
func Streams(calls int, method string, body []byte, end bool, extra ...byte) []byte {
	const (
		data, headers, settings = 0, 1, 4
		endStream, endHeaders   = 1, 4
		initialWindowSize       = 4
	)
	out := []byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
	frame := func(kind, flags byte, stream int, payload []byte) {
		out = append(binary.BigEndian.AppendUint32(out, uint32(len(payload))<<8|uint32(kind)), flags)
		out = append(binary.BigEndian.AppendUint32(out, uint32(stream)), payload...)
	}
	var fields []byte
	for _, f := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":path", method}, {":authority", "localhost"}, {"content-type", "application/grpc"}} {
		fields = fmt.Appendf(fields, "\x00%c%s%c%s", len(f[0]), f[0], len(f[1]), f[1])
	}
	fields = append(fields, extra...)
	frame(settings, 0, 0, []byte{0, initialWindowSize, 0, 0, 0, 0})
	for stream := 1; stream < 2*calls; stream += 2 {
		frame(headers, endHeaders, stream, fields)
		for chunk := range slices.Chunk(body, 16<<10) {
			frame(data, 0, stream, chunk)
		}
		if end {
			frame(data, endStream, stream, nil)
		}
	}
	return out
}

// Fields returns n equal HTTP/2 header fields with values of size bytes. All but the first take one byte, and gRPC decodes each
// into a copy.
func Fields(n, size int) []byte {
	out := append([]byte("\x40\x05a-bin"), byte(min(size, 127)))
	if size >= 127 {
		out = binary.AppendUvarint(out, uint64(size-127))
	}
	return slices.Concat(out, bytes.Repeat([]byte("A"), size), bytes.Repeat([]byte{0xbe}, n-1))
}

// Bearer returns the HTTP/2 header field for a credential of up to 119 bytes.
func Bearer(secret string) []byte {
	return fmt.Appendf(nil, "\x00\x0dauthorization%cBearer %s", 7+len(secret), secret)
}

// ForgedToken is a JWT that makes a node ask the issuer for new keys.
const ForgedToken = "eyJhbGciOiJFZERTQSJ9.e30.c2ln"

// UnfinishedHeaders returns an HTTP/2 connection whose first call has 700 header fields, mostly of one byte, and promises more.
func UnfinishedHeaders() []byte {
	fields := append([]byte("\x40\x01a\x00"), bytes.Repeat([]byte{0xbe}, 699)...)
	out := binary.BigEndian.AppendUint32(Streams(0, "", nil, false), uint32(len(fields))<<8|1)
	return append(append(out, 0, 0, 0, 0, 1), fields...)
}

// Handshake returns the first kib KiB of a TLS ClientHello of 64 KiB.
func Handshake(kib int) []byte {
	record := make([]byte, 5+1024)
	copy(record, "\x16\x03\x01\x04\x00\x01\x00\xff\xff")
	return bytes.Repeat(record, kib)
}

// UnknownField returns a protobuf field with n bytes that no message has.
func UnknownField(n int) []byte {
	return append(binary.AppendUvarint([]byte{0xfa, 0x7f}, uint64(n)), make([]byte, n)...)
}
