package errorgroup

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

const pythonTrace = `Traceback (most recent call last):
  File "/app/worker.py", line 41, in handle
    total = order["total"]
            ~~~~~^^^^^^^^^
KeyError: 'total'

During handling of the above exception, another exception occurred:

Traceback (most recent call last):
  File "/app/worker.py", line 43, in handle
    raise BadOrder(order)
shop.BadOrder: order 4711 has no total
`

const javaTrace = `java.lang.RuntimeException: job 12 failed
	at com.shop.Worker.run(Worker.java:41)
	at java.base/java.lang.Thread.run(Thread.java:1583)
Caused by: java.net.SocketTimeoutException: Read timed out
	at java.base/sun.nio.ch.NioSocketImpl.timedRead(NioSocketImpl.java:278)
	... 2 more`

// examples are errors in the forms in which languages, libraries and servers write them. Each has a group of its own.
var examples = []struct{ text, pattern string }{
	{"", ""},
	// Go
	{"context deadline exceeded", "context deadline exceeded"},
	{"dial tcp 203.0.113.40:443: connect: connection refused", "dial tcp <address>: connect: connection refused"},
	{"dial tcp [2001:db8::ab]:5432: i/o timeout", "dial tcp <address>: i/o timeout"},
	{"dial tcp redis:6379: no route to host", "dial tcp <address>: no route to host"},
	{"read tcp 10.0.0.1:51234->10.0.0.2:5432: read: connection reset by peer", "read tcp <address>-><address>: read: connection reset by peer"},
	{`Post "https://hooks.example.com/v2/a?x=1": dial tcp: lookup hooks on 127.0.0.53:53: no such host`, "Post <address>: dial tcp: lookup <address> on <address>: no such host"},
	{"open /var/data/report-7.pdf: no such file or directory", "open <path>: no such file or directory"},
	{"rpc error: code = Unavailable desc = upstream is down", "rpc error: code = Unavailable desc = upstream is down"},
	{"rpc error: code = NotFound desc = upstream is down", "rpc error: code = NotFound desc = upstream is down"},
	{"panic: runtime error: index out of range [5] with length 3\n\ngoroutine 81 [running]:\nmain.handle(0xc000123456)", "panic: runtime error: index out of range [<number>] with length <number>"},
	{`strconv.Atoi: parsing "12 a b": invalid syntax`, "strconv.Atoi: parsing <name>: invalid syntax"},
	{"x509: certificate has expired: current time 2026-03-01T10:00:00Z is after 2026-02-28T23:59:59Z", "x509: certificate has expired: current time <time> is after <time>"},
	{"json: cannot unmarshal string into Go struct field Order.total of type int64", "json: cannot unmarshal string into Go struct field Order.total of type int64"},
	{"render.go:41: can't find users [3 17 204]", "render.go:<number>: can't find users [<number>]"},
	{"exit status 137", "exit status 137"},
	{"exit status 1", "exit status 1"},
	{`lease ran out: worker "host-7:4121" did not answer within 1m30s`, "lease ran out: worker <name> did not answer within <number>"},
	// Python
	{pythonTrace, "shop.BadOrder: order <number> has no total"},
	{pythonTrace[:strings.Index(pythonTrace, "    raise")], "KeyError: 'total'"},
	{"AttributeError: 'NoneType' object has no attribute 'id'", "AttributeError: <name> object has no attribute 'id'"},
	{"ConnectionRefusedError: [Errno 111] Connection refused", "ConnectionRefusedError: [Errno 111] Connection refused"},
	{"HTTPSConnectionPool(host='api.example.com', port=443): Max retries exceeded with url: /v1/users/7 (Caused by NewConnectionError('<urllib3.connection.HTTPSConnection object at 0x7f3a2c1b5d90>: Failed to establish a new connection'))",
		"HTTPSConnectionPool(host=<address>, port=<number>): Max retries exceeded with url: <path> (Caused by NewConnectionError('<urllib3.connection.HTTPSConnection object at <id>>: Failed to establish a new connection'))"},
	{"503 Server Error: Service Unavailable for url: https://api.example.com/a", "503 Server Error: Service Unavailable for url: <address>"},
	// Java and JavaScript
	{javaTrace, "java.lang.RuntimeException: job <number> failed; caused by java.net.SocketTimeoutException: Read timed out"},
	{`java.lang.NumberFormatException: For input string: "abc"`, "java.lang.NumberFormatException: For input string: <name>"},
	{"java.lang.IllegalStateException: com.shop.Order@6d06d69c is closed", "java.lang.IllegalStateException: com.shop.Order@<id> is closed"},
	{"HikariPool-1 - Connection is not available, request timed out after 30001ms.", "<id> - Connection is not available, request timed out after <number>."},
	{"Error: connect ECONNREFUSED ::1:6379\n    at TCPConnectWrap.afterConnect (node:net:1555:16)", "Error: connect ECONNREFUSED <address>"},
	// Commands, as switchyard work reports them
	{"exit status 2: resizing cat.jpg\nimage 7 is too large", "exit status 2: image <number> is too large"},
	{"exit status 1: /app/a.js:3\n  throw new Error('no')\nTypeError: x is not a function\n    at run (/app/a.js:3:9)\n\nNode.js v22.1.0", "exit status 1: TypeError: x is not a function"},
	{"exit status 1: " + pythonTrace[:strings.Index(pythonTrace, "KeyError")] + "OSError: disk is full", "OSError: disk is full"},
	{"exit status 1: " + pythonTrace[50:strings.Index(pythonTrace, "KeyError")] + `  File "/app/a.py", line 1` + "\nMemoryError", "MemoryError"},
	// HTTP
	{"unexpected status code 404", "unexpected status code 404"},
	{"unexpected status code 503", "unexpected status code 503"},
	{"upstream responded with 401", "upstream responded with 401"},
	{"upstream responded with 503", "upstream responded with 503"},
	{"upstream responded 503", "upstream responded 503"},
	{"got 429 from the gateway", "got 429 from the gateway"},
	{"received a 502 response", "received a 502 response"},
	{"curl: the requested URL returned error: 404", "curl: the requested URL returned error: 404"},
	{"request failed (503)", "request failed (503)"},
	{"HTTP/1.1 503", "HTTP/<number> 503"},
	{"batch with 500 rows is too large", "batch with <number> rows is too large"},
	{"expected 7 rows, got 377", "expected <number> rows, got <number>"},
	{"GET /users/7: HTTP/1.1 502 Bad Gateway", "GET <path>: HTTP/<number> 502 Bad Gateway"},
	{"429 Too Many Requests, retry after Mon, 02 Jan 2026 15:04:05 GMT", "429 Too Many Requests, retry after <time> GMT"},
	{`{"error":{"code":"card_declined","message":"Card 4242 was declined.","charge":"ch_3MmlLrLkdIwHu7ix"}}`, `{"error":{"code":"card_declined","message":"Card <number> was declined.","charge":<name>}}`},
	{"{\n  \"code\": \"expired_card\",\n  \"user\": \"ann\"\n}", `{ "code": "expired_card", "user": <name>`},
	{"NoSuchKey: uploads/2026/a.png, request id: 4442587FB7D0A2F9", "NoSuchKey: <path>, request id: <id>"},
	{"smtp: 550 5.1.1 <ann.lee+shop@mail.example.org>: user unknown", "smtp: <number> <<address>>: user unknown"},
	// SQL
	{`ERROR: duplicate key value violates unique constraint "users_email_key" (SQLSTATE 23505)`, `ERROR: duplicate key value violates unique constraint "users_email_key" (SQLSTATE 23505)`},
	{"ERROR: deadlock detected (SQLSTATE 40P01)\nDETAIL: Process 123 waits for ShareLock", "ERROR: deadlock detected (SQLSTATE 40P01)"},
	{"Key (name)=(Ann Lee) already exists.", "Key (name)=<name> already exists."},
	{"Error 1062 (23000): Duplicate entry 'O'Brien' for key 'users.name'", "Error <number> (<number>): Duplicate entry <name> for key <name>"},
	{"failed to connect: user=alice database=shop: too many clients", "failed to connect: user=<name> database=<name>: too many clients"},
	// Other scripts
	{"用户123不存在", "用户<number>不存在"},
	{"Kunde „ann“ fehlt", "Kunde <name> fehlt"},
	{"fichier «été.txt» introuvable", "fichier <name> introuvable"},
}

func TestParse_takesValuesOutOfRealErrors(t *testing.T) {
	ids := map[string]bool{}
	for _, e := range examples {
		p := Parse(e.text)
		if p.String() != e.pattern {
			t.Errorf("%q\n got %s\nwant %s", e.text, p, e.pattern)
		}
		ids[p.ID()] = true
	}
	require.Len(t, ids, len(examples))
}

func TestID_staysTheSameBecauseMarksAreStoredUnderIt(t *testing.T) {
	require.Equal(t, "c032b4fe99ea", Parse("dial tcp 203.0.113.40:443: connect: connection refused").ID())
}

func TestParse_randomValuesNeverSplitAGroup(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	random := func(alphabet string, n int) string {
		b := make([]byte, n)
		for i := range b {
			b[i] = alphabet[rng.IntN(len(alphabet))]
		}
		return string(b)
	}
	hex := func(n int) string { return random("0123456789abcdef", n) }
	at := func() time.Time { return time.Unix(rng.Int64N(2e9), rng.Int64N(1e9)).UTC() }
	for name, value := range map[string]func() any{
		"integer":  func() any { return rng.IntN(2000) - 1000 },
		"float":    func() any { return rng.NormFloat64() * 1e6 },
		"duration": func() any { return time.Duration(rng.Int64N(1 << rng.IntN(48))) },
		"hash":     func() any { return hex(7 + rng.IntN(34)) },
		"uuid":     func() any { return hex(8) + "-" + hex(4) + "-" + hex(4) + "-" + hex(4) + "-" + hex(12) },
		"stripe": func() any {
			return "cus_" + random("0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ", 24)
		},
		"pointer": func() any { return "0x" + hex(10) },
		"ipv4":    func() any { return fmt.Sprintf("10.%d.0.%d:%d", rng.IntN(256), rng.IntN(256), rng.IntN(65536)) },
		"ipv6":    func() any { return "[2001:" + hex(4) + "::" + hex(2) + "]:443" },
		"mac":     func() any { return "00:" + hex(2) + ":" + hex(2) + ":" + hex(2) + ":" + hex(2) + ":" + hex(2) },
		"host":    func() any { return random("abcdefgh", 5) + ".example.com" },
		"time":    func() any { return at() },
		"rfc3339": func() any { return at().Format(time.RFC3339Nano) },
		"unix":    func() any { return at().Format(time.UnixDate) },
		"list":    func() any { return rng.Perm(1 + rng.IntN(30)) },
		"quoted":  func() any { return fmt.Sprintf("%q", random("ab \"\\\n'1é"[:8], rng.IntN(12))) },
	} {
		text := func() string { return fmt.Sprintf("cannot process %v: rejected", value()) }
		first := text()
		for range 500 {
			if other := text(); Parse(other).Shape != Parse(first).Shape {
				t.Errorf("%s: %q is %v, but %q is %v", name, first, Parse(first), other, Parse(other))
				break
			}
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, e := range examples {
		f.Add(e.text)
	}
	f.Add("\x00\xff'\\" + strings.Repeat("é", 400) + strings.Repeat(" a 1", 40))
	f.Fuzz(func(t *testing.T, text string) {
		p := Parse(text)
		require.True(t, ValidID(p.ID()))
		require.True(t, utf8.ValidString(p.String()))
		require.LessOrEqual(t, len(p.Shape), maxShape+utf8.UTFMax)
		require.LessOrEqual(t, len(p.Values), maxValues)
		require.Len(t, p.Values, strings.Count(p.Shape, hole))
		for _, v := range p.Values {
			require.NotEmpty(t, v.Text)
			require.True(t, utf8.ValidString(v.Text))
		}
	})
}

func BenchmarkParse(b *testing.B) {
	for name, text := range map[string]string{
		"short": examples[2].text, "traceback": pythonTrace,
		// These make the parser look far ahead from many positions.
		"open quotes": strings.Repeat(" 'a", 1365), "numbers": strings.Repeat("1,", 2048), "colons": strings.Repeat("1g:", 1365), "dots": strings.Repeat("1+", 2048),
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				Parse(text)
			}
		})
	}
}

func TestTypedHeadline_namesTheTypeOnce(t *testing.T) {
	for text, want := range map[string]string{"": "Bad", "no\nat f": "Bad: no", "Bad: no": "Bad: no", "pkg.Bad: no": "pkg.Bad: no", "Badly": "Bad: Badly"} {
		if got := TypedHeadline("Bad", text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
