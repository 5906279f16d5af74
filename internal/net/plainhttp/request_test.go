package plainhttp

import (
	"bufio"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const start = "POST /a/b:c HTTP/1.1\r\nHost: h:1\r\n"

var plainHeads = []string{
	start + "Content-Length: 0\r\n\r\n",
	start + "content-length:2 \r\nconnection: Keep-Alive\r\nAuthorization:  Bearer a:b\r\nAccept: */*\r\n\r\n{}POST",
}

var otherHeads = []string{
	"", start, start + "\r\n", start + "Content-Length: 2\r\n", start + "Content-Length: 2\n\n", "\r\n" + plainHeads[0],
	"GET / HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n", "POST / HTTP/1.0\r\nHost: h\r\nContent-Length: 0\r\n\r\n",
	"POST /?a HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n", "POST /%41 HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n",
	"POST h:1 HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n", "POST  HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n",
	"POST / HTTP/1.1\r\nContent-Length: 0\r\n\r\n", "POST / HTTP/1.1\r\nHost: a b\r\nContent-Length: 0\r\n\r\n",
}

func init() {
	for _, length := range []string{"+2", "-1", "2, 2", "0x2", "1_0", "", "9223372036854775808"} {
		otherHeads = append(otherHeads, start+"Content-Length: "+length+"\r\n\r\n")
	}
	for _, field := range []string{
		"content-length: 2", "Host: h", "transfer-encoding: chunked", "Transfer-Encoding : chunked", "Expect: 100-continue", "TE: trailers",
		"Connection: close", "Connection: keep-alive, close", " folded", "A: b\nC: d", "A: b\rC: d", "A: \x00", "A: é", "A", ": a", "A: 1\r\nA: 2",
	} {
		otherHeads = append(otherHeads, start+"Content-Length: 2\r\n"+field+"\r\n\r\n")
	}
}

// parsesAlike reports whether data starts with a plain request, and fails if net/http sees it in another way.
func parsesAlike(t *testing.T, data string) bool {
	p := newParser(t.Context(), "")
	p.parse([]byte(plainHeads[1])) // It must leave no trace.
	got, n := p.parse([]byte(data))
	if got == nil || !isPlain(got) {
		return false
	}
	in := bufio.NewReader(strings.NewReader(data))
	want, err := http.ReadRequest(in)
	require.NoError(t, err)
	want.Body = nil
	require.Equal(t, want.WithContext(t.Context()), got)
	rest, err := io.ReadAll(in)
	require.NoError(t, err)
	require.Equal(t, string(rest), data[n:])
	return true
}

func TestParse_acceptsOnlyPlainRequests(t *testing.T) {
	for _, head := range plainHeads {
		require.True(t, parsesAlike(t, head), "%q", head)
	}
	for _, head := range otherHeads {
		require.False(t, parsesAlike(t, head), "%q", head)
	}
}

func FuzzParse(f *testing.F) {
	for _, head := range append(plainHeads, otherHeads...) {
		f.Add(head)
	}
	f.Fuzz(func(t *testing.T, data string) { parsesAlike(t, data) })
}
